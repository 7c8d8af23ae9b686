"""A backend plugin in Python, for tests that need no Go. `tests/interop/plugins` checks the protocol with the Go SDK.

Its arguments are `auth` for an auth method, and `single` not to multiplex. Its paths:

    items/KEY   reads, writes, lists and deletes KEY in the mount's storage, and has an existence check
    call        calls the method in the field `method`, and returns its gRPC status and message
    hang, exit  never responds; ends the process
    any other   returns the encoded reply in the field `reply`, or else describes the request and the process

`login` is unauthenticated, and `admin/*` needs sudo. A renewal, revocation or rollback stores its request under the
name of its operation.
"""

import asyncio
import base64
import hashlib
import json
import os
import ssl
import sys
from pathlib import Path

from grpclib.client import Channel
from grpclib.config import Configuration
from grpclib.const import Cardinality, Handler
from grpclib.encoding.base import CodecBase
from grpclib.exceptions import GRPCError
from grpclib.server import Server

from strongroom_node.plugin_host import handshake
from strongroom_node.plugin_host.backend import messages
from strongroom_node.plugin_host.binary import PluginBinary
from strongroom_node.plugin_host.messages import ConnInfo, NumberMessage, SetupArgs, TextMessage
from strongroom_node.sdk.parsing.protobuf_messages import Empty, encode_message, parse_message


def install_script(directory, text, name="fake", kind="secret", **fields):
    """Write an executable into a plugin directory, and return its description."""
    file = Path(directory) / name
    file.write_text(text)
    file.chmod(0o755)
    return PluginBinary(name, kind, name, hashlib.sha256(text.encode()).hexdigest(), **fields)


def install_fake_plugin(directory, name="fake", kind="secret", args=(), **fields):
    """Install this plugin as a secrets engine or an auth method."""
    script = f"#!{sys.executable}\nimport runpy\nrunpy.run_path({__file__!r}, run_name='__main__')\n"
    return install_script(directory, script, name, kind, args=(kind, *args), **fields)


class Codec(CodecBase):
    __content_subtype__ = "proto"

    def encode(self, message, _message_type):
        return message if isinstance(message, bytes) else encode_message(message)

    def decode(self, data, message_type):
        return parse_message(message_type, data)


def build_reply(data):
    return messages.RequestReply(messages.PluginResponse(data=json.dumps(data)))


class FakePlugin:
    def __init__(self):
        self.credentials = handshake.generate_credentials()
        self.node_certificate = ssl.PEM_cert_to_DER_cert(os.environ["PLUGIN_CLIENT_CERT"])
        self.addresses = {}
        self.channels = {}

    def __mapping__(self):
        special_paths = messages.SpecialPathsReply(messages.SpecialPaths(["admin/*"], ["login"]))
        constants = {
            "/pluginutil.multiplexing.PluginMultiplexing/MultiplexingSupport": NumberMessage("single" not in sys.argv),
            "/grpc.health.v1.Health/Check": Empty(),
            "/logical.PluginVersion/Version": TextMessage(os.environ.get("PLUGIN_VERSION", "")),
            "/pb.Backend/Type": NumberMessage(2 if "auth" in sys.argv else 1),
            "/pb.Backend/SpecialPaths": special_paths,
            "/pb.Backend/Initialize": Empty(),
        }
        methods = {
            **{name: (Empty, lambda *_, reply=reply: asyncio.sleep(0, reply)) for name, reply in constants.items()},
            "/plugin.GRPCController/Shutdown": (Empty, lambda *_: os._exit(0)),
            "/pb.Backend/Setup": (SetupArgs, self.set_up),
            "/pb.Backend/Cleanup": (Empty, self.clean_up),
            "/pb.Backend/HandleExistenceCheck": (messages.RequestArgs, self.check_existence),
            "/pb.Backend/HandleRequest": (messages.RequestArgs, self.handle_request),
        }

        def declare(message_type, handle):
            async def serve(stream):
                await stream.send_message(await handle(stream.metadata["multiplex_id"], await stream.recv_message()))

            return Handler(serve, Cardinality.UNARY_UNARY, message_type, object)

        broker = Handler(self.run_broker, Cardinality.STREAM_STREAM, ConnInfo, ConnInfo)
        return {name: declare(*method) for name, method in methods.items()} | {"/plugin.GRPCBroker/StartStream": broker}

    def get_address(self, service_id):
        return self.addresses.setdefault(service_id, asyncio.get_running_loop().create_future())

    async def run_broker(self, stream):
        async for announcement in stream:
            self.get_address(announcement.service_id).set_result(announcement.address)

    async def set_up(self, backend, arguments):
        tls = handshake.create_tls_context(self.credentials, self.node_certificate, is_server=False)
        config = Configuration(ssl_target_name_override="localhost")
        address = await self.get_address(arguments.broker_id)
        self.channels[backend] = Channel(path=address, ssl=tls, codec=Codec(), config=config)
        return TextMessage(arguments.config.get("setup_error", ""))

    async def clean_up(self, backend, _):
        self.channels.pop(backend).close()
        return Empty()

    async def call_storage(self, backend, method, message, reply_type=Empty):
        return await self.call(backend, f"/pb.Storage/{method}", message, reply_type)

    async def call(self, backend, method, message, reply_type=Empty):
        async with self.channels[backend].request(method, Cardinality.UNARY_UNARY, object, reply_type) as call:
            await call.send_message(message, end=True)
            return await call.recv_message()

    async def put(self, backend, key, text):
        await self.call_storage(backend, "Put", messages.EntryMessage(messages.StorageEntry(key, text.encode())))

    async def check_existence(self, backend, arguments):
        if not (path := arguments.request.path).startswith("items/"):
            return messages.ExistenceReply()
        stored = await self.call_storage(backend, "Get", TextMessage(path[6:]), messages.EntryMessage)
        return messages.ExistenceReply(has_check=True, exists=stored.entry is not None)

    async def handle_request(self, backend, arguments):
        request, data = arguments.request, json.loads(arguments.request.data)
        described = json.loads(json.dumps(request, default=vars))
        if request.operation in {"renew", "revoke", "rollback"}:
            await self.put(backend, request.operation, json.dumps(described))
            return messages.RequestReply(messages.PluginResponse(secret=request.secret, auth=request.auth))
        if request.path.startswith("items/"):
            try:
                return await self.access_item(backend, request.operation, data.pop("key", request.path[6:]), data)
            except GRPCError as error:
                return messages.RequestReply(error=messages.ProtoError(text=error.message))
        if request.path == "call":
            try:
                await self.call(backend, data["method"], Empty())
            except GRPCError as error:
                return build_reply({"status": error.status.name, "message": error.message})
            return build_reply({"status": "OK"})
        if request.path == "hang":
            await asyncio.Event().wait()
        if request.path == "exit":
            await self.put(backend, f"exits/{os.getpid()}", "{}")
            os._exit(3)
        if "reply" in data:
            return bytes.fromhex(data["reply"])
        return build_reply({"request": described, "pid": os.getpid(), "environment": dict(os.environ)})

    async def access_item(self, backend, operation, key, data):
        if operation == "read":
            entry = (await self.call_storage(backend, "Get", TextMessage(key), messages.EntryMessage)).entry
            return messages.RequestReply() if entry is None else build_reply(json.loads(entry.value))
        if operation == "list":
            keys = await self.call_storage(backend, "List", TextMessage(key), messages.StringList)
            return build_reply({"keys": keys.values})
        if operation == "delete":
            await self.call_storage(backend, "Delete", TextMessage(key))
        else:
            await self.put(backend, key, json.dumps(data))
        return messages.RequestReply()

    async def serve(self):
        address = os.environ["PLUGIN_UNIX_SOCKET_DIR"] + "/plugin"
        server = Server([self], codec=Codec())
        tls = handshake.create_tls_context(self.credentials, self.node_certificate, is_server=True)
        await server.start(path=address, ssl=tls)
        certificate = base64.b64encode(ssl.PEM_cert_to_DER_cert(self.credentials.certificate)).decode().rstrip("=")
        os.write(1, f"1|5|unix|{address}|grpc|{certificate}\n".encode())
        await server.wait_closed()


if __name__ == "__main__":
    asyncio.run(FakePlugin().serve())
