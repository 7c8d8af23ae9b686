"""`approval list`, `show`, `approve` and `deny`."""

from typing import Final

from strongroom_client.errors import APIError
from strongroom_client.json_text import write_json
from strongroom_client.response import Body, Response
from strongroom_client.sync_client import SyncClient
from strongroom_node.cli.command import Command
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, SERVER_ERROR
from strongroom_node.cli.flags import FORMAT
from strongroom_node.cli.formats.table import escape_controls, format_key_value_table
from strongroom_node.cli.output import print_response_warnings, print_value
from strongroom_node.cli.pending_request import format_participant

_API_PREFIX: Final = "sys/control-group/"


def _list_requests(context: Context) -> int:
    requests = context.call("Error listing requests", "GET", _API_PREFIX + "pending").data()["requests"]
    if context.format != "table":
        return print_value(context, requests)
    if not requests:
        context.streams.print_stderr("No pending requests were made by you or can be approved with this token.")
        return OK
    columns = ("Accessor", "Requester", "Request", "Status", "Reason")
    summaries = [_summarize_request(request) for request in requests]
    context.streams.print_table(columns, [[escape_controls(row[name]) for name in columns] for row in summaries])
    return OK


def _summarize_request(request: Body) -> dict[str, str]:
    status = request["status"]
    if status == "pending":
        required_approvals = sum(factor["approvals"] for factor in request["factors"])
        received_approvals = sum(min(factor["approved_by"], factor["approvals"]) for factor in request["factors"])
        status = f"pending ({received_approvals} of {required_approvals})"
    return {
        "Accessor": request["accessor"],
        "Requester": _format_requester(request),
        "Request": f"{request['request_operation']} {request['request_path']}",
        "Status": status,
        "Reason": request["reason"],
    }


def _format_requester(request: Body) -> str:
    entity_name = request.get("request_entity_display_name") or request["request_entity"]["name"]
    name: str = entity_name or request["request_display_name"]
    if request.get("is_requester_unknown"):
        return f"{name} (unknown requester)"
    creators = ", ".join(
        creator.get("display_name") or creator["name"] or creator["id"]
        for creator in request.get("request_creators", ())
    )
    return f"{name} (token created by {creators})" if creators else name


def _show_request(context: Context) -> int:
    request = _read_request(context)
    if context.format != "table":
        return print_value(context, request)
    rows = [*_summarize_request(request).items(), ("Expires", request["expire_time"])]
    rows += [(f"Field {name}", write_json(value)) for name, value in (request["request_data"] or {}).items()]
    for factor in request["factors"]:
        groups = f" from {', '.join(factor['group_names'])}" if factor["group_names"] else ""
        rows.append((f"Factor {factor['name']}", f"{factor['approved_by']} of {factor['approvals']}{groups}"))
    rows += [("Approved by", f"{format_participant(entry)} at {entry['time']}") for entry in request["authorizations"]]
    if denial := request["denial"]:
        rows += [
            ("Denied by", f"{format_participant(denial)} at {denial['time']}"),
            ("Denied because", denial["reason"]),
        ]
    # The requester chose these texts, and must not be able to redraw the approver's terminal.
    context.streams.print_line(format_key_value_table([(escape_controls(k), escape_controls(v)) for k, v in rows]))
    return OK


def _read_request(context: Context) -> Body:
    body = {"accessor": context.arguments[0]}
    return context.call("Error reading the request", "PUT", _API_PREFIX + "request", body).data()


def _approve_request(context: Context) -> int:
    client = context.create_client()
    response = context.run_request("Error approving the request", lambda: _send_approval(context, client))
    if response.json().get("warnings"):  # the approval does not count
        print_response_warnings(context, response)
        return SERVER_ERROR
    if context.format != "table":
        return print_value(context, response.data())
    state = "can now be run" if response.data()["approved"] else "needs further approval"
    context.streams.print_line(f"Success! Your approval was recorded. The request {state}.")
    return OK


def _send_approval(context: Context, client: SyncClient) -> Response:
    body: Body = {"accessor": context.arguments[0]}
    try:
        return client.call("PUT", _API_PREFIX + "authorize", body)
    except APIError as error:
        if not any("passkey" in message for message in error.errors):
            raise
    from strongroom_node.cli.commands.passkey import sign_approval

    body["mfa_payload"] = sign_approval(context, client, context.arguments[0])
    return client.call("PUT", _API_PREFIX + "authorize", body)


def _deny_request(context: Context) -> int:
    body = {"accessor": context.arguments[0], "reason": context.flags.get_string("reason")}
    context.call("Error denying the request", "PUT", _API_PREFIX + "deny", body)
    context.streams.print_line("Success! The request will not run.")
    return OK


LIST: Final = Command(
    "[options]",
    """Lists the requests that you have made or may approve, starting with the next to expire.

    $ vault approval list""",
    _list_requests,
    flags=(FORMAT,),
)
SHOW: Final = Command(
    "[options] ACCESSOR",
    """Shows a request with its requester, reason, fields and approvals. Values that may be
secret are redacted, except those of a KV secret that you can read.

    $ vault approval show 4Xb1mA...""",
    _show_request,
    flags=(FORMAT,),
    arguments_min=1,
    arguments_max=1,
)
APPROVE: Final = Command(
    "[options] ACCESSOR",
    """Approves a request. Needs update on sys/control-group/authorize. The exit code is 2 if
the approval does not count, because you are in none of the request's groups. If it
needs a passkey, the command opens a browser.

    $ vault approval approve 4Xb1mA...""",
    _approve_request,
    flags=(FORMAT,),
    arguments_min=1,
    arguments_max=1,
)
DENY: Final = Command(
    "[options] ACCESSOR",
    """Permanently denies a request, or withdraws your own. The requester sees the -reason.

    $ vault approval deny -reason="use the staging database" 4Xb1mA...""",
    _deny_request,
    arguments_min=1,
    arguments_max=1,
)
