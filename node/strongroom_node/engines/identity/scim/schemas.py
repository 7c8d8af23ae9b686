"""The schemas of users and groups, and the discovery documents that publish them.

Importing `scim2_models` takes half a second, so only `parser.py` imports this module.
"""

from collections.abc import Callable
from functools import cache
from typing import Annotated, Any, Final

import scim2_models as models
from pydantic import Field, ValidationError, field_validator, model_validator
from scim2_models import CaseExact, ComplexAttribute, Context, Mutability, Reference

from strongroom_node.engines.identity.scim.messages import Document


class Email(models.Email):
    """An email address of the user."""

    value: str | None = None
    """The address. It is not validated, because directories have domains such as `corp.local`."""


class User(models.User[models.AnyExtension]):
    """A user, which is an entity."""

    __schema__ = models.User.__schema__

    emails: list[Email] | None = None  # type: ignore[assignment]  # a list of a subclass
    """Email addresses of the user."""


class Manager(ComplexAttribute):
    """The user's manager."""

    value: Annotated[str | None, CaseExact.true] = None
    """The manager's ID."""
    ref: Reference[models.External] | None = Field(None, serialization_alias="$ref", validation_alias="$ref")
    """The manager's URL."""
    display_name: str | None = None
    """The manager's name."""

    @model_validator(mode="before")
    @classmethod
    def _accept_bare_id(cls, value: Any) -> Any:
        """Accept the manager's ID or a list of one manager in place of an object, as Entra ID sends them."""
        if isinstance(value, list) and len(value) == 1:
            value = value[0]
        return {"value": value} if isinstance(value, str) else value

    @field_validator("ref", mode="wrap")
    @classmethod
    def _drop_invalid_url(cls, value: Any, validate: Callable[[Any], Any]) -> Any:
        """Keep the manager's ID if its URL is relative, as in Entra ID's example."""
        try:
            return validate(value)
        except ValidationError:
            return None


class EnterpriseUser(models.EnterpriseUser):
    """The attributes of an employee."""

    __schema__ = models.EnterpriseUser.__schema__

    manager: Manager | None = None  # type: ignore[assignment]  # the library's type requires `$ref`
    """The user's manager."""


class Member(ComplexAttribute):
    """A member of a group."""

    value: Annotated[str | None, Mutability.immutable, CaseExact.true] = None
    """The ID of a user of the same client."""
    ref: Annotated[Reference[User] | None, Mutability.immutable] = Field(  # type: ignore[type-arg]  # only names the type
        None, serialization_alias="$ref", validation_alias="$ref"
    )
    """The user's URL."""


class Group(models.Group):
    """A group, which is an internal identity group."""

    __schema__ = models.Group.__schema__

    members: list[Member] | None = None  # type: ignore[assignment]  # groups cannot be nested
    """The users in the group."""


MODELS: Final[dict[str, Any]] = {"user": User[EnterpriseUser], "group": Group}
"""The model of each kind of resource."""

POLICY: Final = models.ScimPolicy(
    unknown=models.ScimPolicy.Unknown.ignore,
    remove_value_as_filter=models.ScimPolicy.RemoveValue.apply,
    unmatched_path_filter=models.ScimPolicy.UnmatchedPathFilter.create,
)
"""Accepts Entra ID's patches. The parser itself rejects an unknown core attribute."""


@cache
def build_discovery_documents() -> dict[str, list[Document]]:
    """Return the resources of `Schemas` and `ResourceTypes`, without `meta`. Callers must not modify them."""
    resources: dict[str, list[Any]] = {
        "Schemas": [User.to_schema(), EnterpriseUser.to_schema(), Group.to_schema()],
        "ResourceTypes": [models.ResourceType.from_resource(model) for model in MODELS.values()],
    }
    return {
        endpoint: [item.model_dump(scim_ctx=Context.RESOURCE_QUERY_RESPONSE) for item in items]
        for endpoint, items in resources.items()
    }
