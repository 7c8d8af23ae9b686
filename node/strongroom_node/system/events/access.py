"""Decide which events a subscriber may see, by its current token and policies."""

from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial

from strongroom_node.core.approvals.audience import EVENT_PATH
from strongroom_node.core.authorizer import Authorizer
from strongroom_node.core.denied_objects import is_object_denied
from strongroom_node.core.dependencies import DescendantAccess
from strongroom_node.events.event import Event
from strongroom_node.policy.visibility import get_folder
from strongroom_node.sdk.errors import NamespaceLocked, NotFound, PermissionDenied
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.system.control_groups import may_see_event


class TokenEventAccess:
    """Decides which events a token may see. Implements `SubscriberAccess`.

    It keeps no reference to a namespace's `Components`, because they may be evicted from memory during a subscription.
    """

    def __init__(self, descendants: DescendantAccess, request: Request) -> None:
        self._descendants = descendants
        self._namespace_id = request.resolved_namespace.id
        self._token = request.token
        self._address = request.remote_address
        self._path = request.path
        self._parameters = request.data

    def authorize(self) -> Callable[[Event], bool]:
        """Return a predicate for visible events. Raises PermissionDenied or NamespaceLocked if access was lost."""
        try:
            authorizer = self._open_authorizer(self._namespace_id)
        except NotFound:
            raise PermissionDenied from None
        if not authorizer.decide(Operation.READ, self._path, self._parameters).allowed:
            raise PermissionDenied
        return partial(self._is_event_allowed, {self._namespace_id: authorizer})

    def _is_event_allowed(self, authorizers: dict[str, Authorizer], event: Event) -> bool:
        """Return whether the caller may subscribe to the event's path, and no `deny` hides an object that it names."""
        authorizer = authorizers.get(event.namespace_id)
        if authorizer is None:
            try:
                authorizer = authorizers[event.namespace_id] = self._open_authorizer(event.namespace_id)
            except NotFound, NamespaceLocked, PermissionDenied:  # also if the namespace is not a descendant
                return False
        if authorizer.is_root or not event.path:
            return authorizer.is_root
        if event.path == EVENT_PATH and not self._is_in_audience(authorizer, event):
            return False
        return authorizer.may_subscribe(event.path, event.type) and not any(
            is_object_denied(authorizer, path) for path in _list_paths(event)
        )

    def _is_in_audience(self, authorizer: Authorizer, event: Event) -> bool:
        components = self._descendants.open(event.namespace_id)
        entry, _ = components.authorizers.authenticate(self._token, self._address)
        return may_see_event(components, entry, authorizer, event.audience)

    async def compile_policies(self, event: Event | None) -> None:
        """Compile the ACLs for the subscription's path and, if there is an event, for the event's paths."""
        await self._compile(self._namespace_id, (self._path,))
        if event is not None:
            await self._compile(event.namespace_id, _list_paths(event))

    async def _compile(self, namespace_id: str, paths: Iterable[str]) -> None:
        with suppress(NotFound, PermissionDenied), self._descendants.keep_open(namespace_id) as components:
            authorizers = components.authorizers
            authorizer = await authorizers.load_for_token(*authorizers.authenticate(self._token, self._address))
            for path in paths:
                await authorizer.compile_rules(Operation.READ, path)
                await authorizer.compile_rules(Operation.HELP, path)
                await authorizer.compile_rules(Operation.LIST, get_folder(path))

    def _open_authorizer(self, namespace_id: str) -> Authorizer:
        components = self._descendants.open(namespace_id)
        components.descendants.require_unlocked()
        return components.authorizers.open_stream(self._token, self._address)[1]


def _list_paths(event: Event) -> set[str]:
    """Return the API paths that an event names: that of the request, and that from which its object is read."""
    data_path = event.metadata.get("data_path")
    return {event.path, data_path} if isinstance(data_path, str) and data_path else {event.path}
