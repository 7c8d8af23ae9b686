"""`operator change-seal`."""

import pytest

STATUS = {
    "started": True,
    "nonce": "n1",
    "progress": 0,
    "required": 1,
    "seal_type": "transit",
    "new_seal_type": "shamir",
}


def test_init_sends_the_skip_nodes_flag_and_prints_the_skipped_nodes(strongroom, vault):
    vault.add_response("PUT", "sys/seal-change/init", {"data": STATUS | {"skip_nodes": ["a", "b"]}})
    output = strongroom("operator", "change-seal", "-init", "-skip-nodes=a,b").out
    assert vault.requests[0].json == {"skip_nodes": "a,b"}
    assert "New Seal shamir Skipped Nodes a, b" in " ".join(output.split())


def test_submitting_the_last_key_prints_success_and_the_warnings(strongroom, vault):
    vault.add_response("GET", "sys/seal-change/init", {"data": STATUS})
    vault.add_response(
        "PUT", "sys/seal-change/update", {"data": STATUS | {"complete": True}, "warnings": ["skipped: a"]}
    )
    result = strongroom("operator", "change-seal", "-nonce=n1", "-", stdin=b"qg==\n")
    assert vault.requests[1].json == {"key": "qg==", "nonce": "n1"}
    assert (result.code, "Success!" in result.out, "skipped: a" in result.err) == (0, True, True)


@pytest.mark.parametrize(
    ("status", "arguments", "message"),
    [
        ({"started": False}, ["qg=="], "No seal change"),
        (STATUS, ["qg=="], "Missing nonce"),
        (STATUS, ["-skip-nodes=a"], "only with -init"),
    ],
)
def test_no_key_is_sent_after_a_usage_error(strongroom, vault, status, arguments, message):
    vault.add_response("GET", "sys/seal-change/init", {"data": status})
    result = strongroom("operator", "change-seal", *arguments)
    assert (result.code, message in result.err) == (1, True)
    assert all(request.method == "GET" for request in vault.requests)
