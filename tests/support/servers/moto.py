"""A fake AWS: a moto server process that serves KMS, STS, IAM and EC2."""

import base64
import json
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.parse
import urllib.request
import xml.etree.ElementTree as ET
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from support.servers.server import POLL_SECONDS, START_SECONDS_MAX, clean_environment, exits_within, free_port, stop

from strongroom_client.common.aws_signature import AWSKeys, sign_request

REGION = "eu-west-1"
ACCOUNT = "123456789012"


CALL_SECONDS_MAX = 55.0
"""The first EC2 request takes seconds of CPU time."""
ANYBODY = AWSKeys("AKIAIOSFODNN7EXAMPLE", "x")
VERSIONS = {"autoscaling": "2011-01-01", "ec2": "2016-11-15", "iam": "2010-05-08", "sts": "2011-06-15"}


@dataclass(slots=True)
class Moto:
    address: str
    admin: AWSKeys = ANYBODY
    kms_region: str = REGION

    def kms(self, operation: str, **parameters: object) -> dict:
        """Call the KMS API, for which moto needs no signature."""
        request = urllib.request.Request(
            self.address,
            data=json.dumps(parameters).encode(),
            headers={
                "X-Amz-Target": f"TrentService.{operation}",
                "Content-Type": "application/x-amz-json-1.1",
                "Authorization": f"AWS4-HMAC-SHA256 Credential=AK/20260101/{self.kms_region}/kms/aws4_request",
            },
        )
        return json.loads(_send_request(request) or b"{}")

    def call(self, service: str, action: str, keys: AWSKeys | None = None, **parameters: str) -> ET.Element:
        """Call a form-encoded API, signed with `keys`. Raises if the call is rejected."""
        body = urllib.parse.urlencode({"Action": action, "Version": VERSIONS[service], **parameters}).encode()
        url = f"https://{service}.{REGION}.amazonaws.com"
        headers = sign_request(keys or self.admin, service, REGION, url, body, time.time())
        return ET.fromstring(_send_request(urllib.request.Request(self.address, body, headers)))

    def make_user(self, name: str, path: str = "/") -> AWSKeys:
        """Create a user with an access key."""
        self.call("iam", "CreateUser", UserName=name, Path=path)
        return _keys(self.call("iam", "CreateAccessKey", UserName=name))

    def make_administrator(self, name: str) -> AWSKeys:
        """Create a user with all permissions."""
        keys = self.make_user(name)
        self.call("iam", "PutUserPolicy", UserName=name, PolicyName="all", PolicyDocument=_policy("*", Resource="*"))
        return keys

    def make_session(self, role: str, session: str, path: str = "/") -> AWSKeys:
        """Create a role and assume it."""
        trust = _policy("sts:AssumeRole", Principal={"AWS": "*"})
        response = self.call("iam", "CreateRole", RoleName=role, Path=path, AssumeRolePolicyDocument=trust)
        arn = response.findtext(".//{*}Role/{*}Arn")
        return _keys(self.call("sts", "AssumeRole", RoleArn=arn, RoleSessionName=session))

    def require_signatures(self) -> None:
        """Enable AWS's authentication checks. From now on, an administrator signs this class's requests."""
        self.admin = self.make_administrator("admin")
        request = urllib.request.Request(f"{self.address}/moto-api/reset-auth", b"0", {"Content-Type": "text/plain"})
        _send_request(request)

    def make_key(self, alias: str = "") -> str:
        """Create a key and return its ARN. An existing alias is pointed at it."""
        arn = self.kms("CreateKey")["KeyMetadata"]["Arn"]
        if alias:
            known = {entry["AliasName"] for entry in self.kms("ListAliases")["Aliases"]}
            self.kms("UpdateAlias" if alias in known else "CreateAlias", AliasName=alias, TargetKeyId=arn)
        return arn


def _policy(action: str, **more: object) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": action, **more}]})


def _keys(answer: ET.Element) -> AWSKeys:
    return AWSKeys(
        *(answer.findtext(f".//{{*}}{name}", "") for name in ("AccessKeyId", "SecretAccessKey", "SessionToken"))
    )


def sign_login_request(
    keys: AWSKeys,
    url: str = "https://sts.amazonaws.com/",
    body: bytes = b"Action=GetCallerIdentity&Version=2011-06-15",
    region: str = "us-east-1",
    **more: str,
) -> dict[str, str]:
    """Build login data: a signed AWS request that is not sent. `more` holds extra headers."""
    headers = sign_request(
        keys, "sts", region, url, body, time.time(), {name.replace("_", "-"): more[name] for name in more}
    )
    return {
        "iam_http_request_method": "POST",
        "iam_request_url": encoded(url.encode()),
        "iam_request_body": encoded(body),
        "iam_request_headers": encoded(json.dumps(headers).encode()),
    }


def encoded(raw: bytes) -> str:
    return base64.b64encode(raw).decode()


@contextmanager
def running_moto() -> Iterator[Moto]:
    with tempfile.TemporaryDirectory(prefix="strongroom-moto-") as folder:
        home, port = Path(folder), free_port()
        command = [sys.executable, "-W", "ignore", "-m", "moto.server", "-H", "127.0.0.1", "-p", str(port)]
        with (home / "moto.log").open("wb") as log:
            process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=subprocess.STDOUT, cwd=home,
                env=clean_environment(home), start_new_session=True,
            )  # fmt: skip
        try:
            _wait(process, f"http://127.0.0.1:{port}", home / "moto.log")
            yield Moto(f"http://127.0.0.1:{port}")
        finally:
            stop(process)


def _send_request(request: urllib.request.Request) -> bytes:
    try:
        with urllib.request.urlopen(request, timeout=CALL_SECONDS_MAX) as response:
            return response.read()
    except urllib.error.HTTPError as error:
        error.close()
        raise


def _wait(process: subprocess.Popen[bytes], address: str, log: Path) -> None:
    deadline = time.monotonic() + START_SECONDS_MAX
    while time.monotonic() < deadline and not exits_within(process, POLL_SECONDS):
        try:
            with urllib.request.urlopen(f"{address}/moto-api/data.json", timeout=1):
                return
        except OSError:
            continue
    raise AssertionError(log.read_text()[-2000:])
