"""A fake in-process RADIUS server, which can also send forged responses."""

import asyncio
from contextlib import asynccontextmanager

from pyrad.packet import AccessAccept, AccessReject, AuthPacket

SECRET = "s3cret shared ß"
PEOPLE = {"ann": "ann-pw", "Zoë": "paß-wort, und zwar ein langes"}


class FakeRADIUS(asyncio.DatagramProtocol):
    """Checks names and passwords as FreeRADIUS does. `answer` builds replacement datagrams."""

    secret = SECRET

    def __init__(self):
        self.requests = []
        self.respond = self.respond_correctly
        self.port = 0

    def connection_made(self, transport):
        self.transport = transport
        self.port = transport.get_extra_info("sockname")[1]

    def datagram_received(self, data, address):
        request = AuthPacket(packet=data, secret=SECRET.encode())
        assert request.message_authenticator
        assert request.verify_message_authenticator()
        assert data[20] == 80, "an HMAC goes before whatever an attacker may choose"
        self.requests.append(request)
        for datagram in self.respond(request):
            self.transport.sendto(datagram, address)

    def respond_correctly(self, request):
        """Build a correct, signed response."""
        return [self.reply(request, AccessAccept if self.has_valid_password(request) else AccessReject)]

    def has_valid_password(self, request):
        return PEOPLE.get(request[1][0].decode()) == request.PwDecrypt(request[2][0])

    def reply(self, request, code, secret=SECRET, *, signed=True):
        packet = request.CreateReply(message_authenticator=signed)
        packet.code, packet.secret = code, secret.encode()
        if signed:
            packet.add_message_authenticator()
        return packet.ReplyPacket()


@asynccontextmanager
async def running_fake_radius():
    """Run the server until the block exits."""
    loop = asyncio.get_running_loop()
    transport, server = await loop.create_datagram_endpoint(FakeRADIUS, local_addr=("127.0.0.1", 0))
    try:
        yield server
    finally:
        transport.close()
        await asyncio.sleep(0)
