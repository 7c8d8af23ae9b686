"""ACL policies and password policies."""

import re
from datetime import UTC, datetime
from typing import Final

from strongroom_client.response import Body
from strongroom_node import hcl
from strongroom_node.cli.importer.collection import Collection, NotImportable, RecordIntent
from strongroom_node.cli.importer.servers import ItemFailed, ReadOnlyServer

_IMMUTABLE_POLICIES: Final = frozenset({"root", "response-wrapping", "control-group"})
_TEMPLATE_ACCESSOR: Final = re.compile(r"(?<=identity\.entity\.aliases\.)[\w-]+")
_CONDITION_KEYS: Final = ("control_group", "mfa_methods")
_MFA_METHODS_OMITTED: Final = (
    "the methods in mfa_methods: create each below identity/mfa/method/ with that method_name, and enroll its users; "
    "until then, requests that match a rule with mfa_methods are denied"
)


def _list_condition_keys(text: str) -> list[str]:
    """Return which of `control_group` and `mfa_methods` a policy uses. A value of `[]` or `null` does not count."""
    try:
        items = [item for block in hcl.blocks(hcl.parse(text), "path") for item in block.body.items]
    except hcl.HCLError:
        return []  # the target rejects the policy and reports the syntax error
    names = {item.name for item in items if not hcl.is_empty(item.value)}
    return [key for key in _CONDITION_KEYS if key in names]


def _normalize_time(text: object) -> str:
    """Return an RFC 3339 time in UTC and whole seconds, because the servers differ in time zone and precision."""
    try:
        return datetime.fromisoformat(str(text)).astimezone(UTC).isoformat(timespec="seconds")
    except ValueError, OverflowError:
        raise NotImportable("the policy expires, but its expiration is not an RFC 3339 time") from None


class PasswordPolicies(Collection):
    """Password policies, whose text is copied unchanged."""

    async def read(self, server: ReadOnlyServer, name: str) -> Body | None:
        """Read the policy's text."""
        response = await server.read(self.prefix + name)
        return None if response is None else {"policy": response["policy"]}


class ACLPolicies(PasswordPolicies):
    """ACL policies.

    An auth method that already existed on the target has a different accessor there, so templates are translated.
    """

    is_checked_first = True

    async def list_names(self) -> list[str]:
        """Return the names of the policies that can be written."""
        return [name for name in await super().list_names() if name not in _IMMUTABLE_POLICIES]

    async def read(self, server: ReadOnlyServer, name: str) -> Body | None:
        """Read the policy's text, and its expiry if it has one."""
        response = await server.read(self.prefix + name)
        if response is None:
            return None
        expiry = {"expiration": _normalize_time(response["expiration"])} if response.get("expiration") else {}
        return {"policy": response["policy"], **expiry}

    async def build_comparable_states(self, name: str, source: Body, target: Body | None) -> tuple[Body, Body | None]:
        """Translate the accessors in the source's templates."""
        accessors = self.context.accessors
        text = _TEMPLATE_ACCESSOR.sub(lambda match: accessors.get(match[0], match[0]), source["policy"])
        desired = {**source, "policy": text}
        if keys := _list_condition_keys(source["policy"]):
            if not self._is_enforced_on_target(keys):
                if desired == target:
                    condition = " and ".join(keys)
                    self.report_omission(
                        name, f"{condition} is not supported, and the target's copy may allow access without it"
                    )
            elif "mfa_methods" in keys:
                self.report_omission(name, _MFA_METHODS_OMITTED)
        return desired, target

    def check_importable(self, _name: str, source: Body, _target: Body | None) -> None:
        """Reject a policy that expires, or needs an approval or a second factor, if the target might ignore that."""
        if "expiration" in source and not self._is_enforced_on_target(["expiration"]):
            raise NotImportable("the policy expires on the source, but would not expire on the target")
        keys = _list_condition_keys(source["policy"])
        if not self._is_enforced_on_target(keys):
            raise NotImportable(
                f"{' and '.join(keys)} is not supported: upgrade all nodes of the target, or write a replacement "
                "policy there"
            )

    async def check_write(self, name: str, source: Body) -> None:
        """Have the target validate the text."""
        try:
            await self.context.target.write(f"sys/import/check-policy/{name}", {"policy": source["policy"]})
        except ItemFailed as error:
            if error.status == 400:
                raise ItemFailed(f"correct it on the source, because the target rejects it: {error}") from error
            raise

    def may_restrict(self, _item: Body | None) -> bool:
        """Return True: even without `deny`, a more specific path overrides another policy's wildcard."""
        return True

    def _is_enforced_on_target(self, keys: list[str]) -> bool:
        return set(keys) <= set(self.context.target_capabilities.get("enforced_policy_keys", ()))

    def is_default(self, name: str, target: Body) -> bool:
        """Return whether this is the default policy as the target created it."""
        return name == "default" and target["policy"] == self.context.target_capabilities["default_policy"]

    async def write(self, name: str, source: Body, target: Body | None, _record_intent: RecordIntent) -> None:
        """Write the translated text."""
        await self.context.target.write(
            self.prefix + name, (await self.build_comparable_states(name, source, target))[0]
        )
