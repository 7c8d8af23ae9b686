"""Templates of usernames."""

import string
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.sdk.names.usernames import TemplateInvalid, UsernameTemplate

VALUES = {"DisplayName": "token-ann", "RoleName": "readonly", "Type": "STS"}
NOW = 1_767_409_445.25  # 2026-01-03 03:04:05 UTC


def fill(text, **values):
    return UsernameTemplate(text, VALUES).fill({**VALUES, **values}, NOW, lambda length: "r" * length)


@pytest.mark.parametrize(
    ("text", "name"),
    [
        ("plain", "plain"),
        ("{{.RoleName}}", "readonly"),
        (
            '{{ printf "v-%s-%s-%s-%s" (.DisplayName | truncate 8) (.RoleName | truncate 8) (random 20) (unix_time) }}',
            "v-token-an-readonly-rrrrrrrrrrrrrrrrrrrr-1767409445",
        ),
        (
            '{{ if (eq .Type "STS") }}{{ printf "vault-%s-%s" (unix_time) (random 4) | truncate 32 }}{{ else }}x{{ end }}',
            "vault-1767409445-rrrr",
        ),
        ('a {{- if eq .Type "x" "STS" }} b {{ else if .Type -}}  c{{ end }}d', "a b d"),
        ('{{ if ne .Type "STS" }}b{{ else if .Type -}}  c{{ else }}e{{ end -}}  d', "cd"),
        ('{{ if or (eq .Type "a") (not .Type) }}b{{ end }}{{ if and true .Type }}c{{ end }}', "c"),
        ('{{/* why */}}{{ .RoleName | uppercase | replace `O` "0" }}', "READ0NLY"),
        ('{{ "aé" | truncate 2 }}|{{ len "aé" }}|{{ "\\u00e9}}" }}', "a|3|é}}"),
        ("{{ truncate_sha256 10 .DisplayName }}{{ truncate_sha256 9 .RoleName }}", "token-annreadonly"),
        ('{{ truncate_sha256 9 "abcdefghij" }}', "af532c0e1"),
        ('{{ "a" | sha256 | truncate 6 }}{{ "a" | hex }}{{ "61" | decode_hex }}', "ca978161a"),
        ('{{ "ann" | base64 }}{{ "YW5u" | decode_base64 }}', "YW5uann"),
        ('{{ timestamp "2006-01-02T15:04:05Z07:00 Mon Jan PM" }} {{ unix_time_millis }}',
         "2026-01-03T03:04:05Z Sat Jan AM 1767409445250"),
        ('{{ if glob "read*" .RoleName }}yes{{ end }}{{ glob "x" "y" }}', "yesfalse"),
        ('{{ printf "%5s|%-4v|%.2s|%03d|%%" "a" true "abc" 7 }}', "    a|true|ab|007|%"),
        ("{{ $r := .RoleName }}{{ $r }}_{{ random 8 }}", "readonly_rrrrrrrr"),
        ('{{ $n:="a" }}{{ if .Type }}{{ $n = "b" }}{{ $n := "c" }}{{ $n }}{{ end }}{{ $n }}', "cb"),
        ("{{ with .DisplayName }}{{ . }}-{{ . | truncate 2 }}-{{ $.Type }}{{ end }}{{ .Type }}", "token-ann-to-STSSTS"),
        ('{{ with "" }}a{{ else with $t := .Type }}{{ $t }}{{ with 7 }}{{ . }}{{ end }}{{ . }}{{ end }}', "STS7STS"),
        ("{{ if gt (len .RoleName) 8 }}long{{ else if ge (len .RoleName) 8 }}eight{{ end }}", "eight"),
        ('{{ lt 2 10 }} {{ lt "2" "10" }} {{ le 2 2 }}', "true false true"),
        ('{{ print "a" 1 2 true "b" }}|{{ slice .RoleName 4 }}|{{ slice .RoleName 0 4 }}', "a1 2 trueb|only|read"),
        ("{{ or (and (gt (len .Type) 5) (slice .Type 0 5)) .Type }}", "STS"),
        ('{{ define "part" }}{{ . }}-{{ end }}{{ range 2 }}{{ template "part" $.Type }}{{ end }}', "STS-STS-"),
        # Go rejects the rest, but earlier releases stored such templates.
        ('{{printf"%s-%s-%s"(random 2).Type$.Type}}{{print .Type.Type 1-2}}', "rr-STS-STSSTSSTS1 -2"),
        ('a\f{{- /* why */ -}}\u00a0{{ "\\/\\ud83d\\ude00" }}{{ ne 1 2 1 }}{{ and }}', "a/\U0001f600truefalse"),
    ],
)  # fmt: skip
def test_template_renders_the_expected_name(text, name):
    assert fill(text) == name


def test_uuid_and_random_are_unique_and_well_formed():
    template = UsernameTemplate("{{ uuid }} {{ random 20 }}", ())
    names = {template.fill({}, NOW) for _ in range(20)}
    assert len(names) == 20
    uuid, letters = names.pop().split()
    assert [len(part) for part in uuid.split("-")] == [8, 4, 4, 4, 12]
    assert set(letters) <= set(string.ascii_letters + string.digits)


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("{{ .Rolename }}", r"no field \.Rolename; available fields: \.DisplayName, \.RoleName, \.Type"),
        ("{{ range .Type }}{{ end }}", "range can't iterate"),
        ("{{ range 1000000 }}{{ end }}", "more than 20,000 steps"),
        ('{{ range 101 }}{{ $t := timestamp "2006" }}{{ end }}', "more than 100 functions"),
        (
            "{{ if false }}{{ upper .Type }}{{ end }}",
            '1:17: function "upper" not defined; available functions: and, base64',
        ),
        ('{{ "\\xff" }}', "not valid UTF-8"),
        ("{{ .RoleName", "unclosed action"),
        ("{{ if .RoleName }}x", "unexpected EOF"),
        ("{{ if .RoleName }}x{{ else }}y{{ else }}z{{ end }}", "expected end; found {{else}}"),
        ("x{{ end }}", "unexpected {{end}}"),
        ("{{ }}", "missing value for command"),
        ("{{ $r = 1 }}", r"undefined variable.*\$r"),
        ("{{ $r := $r }}", r"undefined variable.*\$r"),
        ("{{ if false }}{{ $r := 1 }}{{ else }}{{ $r }}{{ end }}", r"undefined variable.*\$r"),
        ("{{ with 1 }}{{ $r := 1 }}{{ end }}{{ $r }}", r"undefined variable.*\$r"),
        ("{{ with .Type }}{{ .RoleName }}{{ end }}", r"write \$\.RoleName"),
        ('{{ gt 1 "a" }}', "incompatible types for comparison"),
        ("{{ slice .Type 0 4 }}", "indexes within its bounds"),
        ("{{ (random 5 }}", "unclosed left paren"),
        ("{{ | random 5 }}", 'unexpected "\\|" in command'),
        ("{{ random }}", "random in the username template takes a number"),
        ("{{ truncate 0 .Type }}", "max length must be > 0 but was 0"),
        ('{{ "zz" | decode_hex }}', "invalid argument for decode_hex"),
        ('{{ printf "%s" }}', "each with a matching argument"),
        ('{{ printf "%s" .Type .Type }}', "more arguments"),
        ('{{ printf "%d" .Type }}', "each with a matching argument"),
        ("{{ eq 1 .Type }}", "incompatible types for comparison"),
        ("{{ .Type" + " | hex" * 90 + " }}", "too long"),
        ("{{ (" * 60, "too long"),
        ("x" * 4097, "too long"),
    ],
)
def test_invalid_template_is_rejected(text, reason):
    with pytest.raises(TemplateInvalid, match=reason):
        fill(text)


WORDS = ["{{", "}}", "{{-", "-}}", " ", "if", "else", "end", "eq", "printf", "truncate", "random", ".Type", '"%s"', "`",
         "(", ")", "|", "7", "/*", "*/", '"', "\\", "x", "len", "and", "with", "$a", ":=", "=", ".", "gt", "slice"]  # fmt: skip


@pytest.mark.integration
@given(st.lists(st.sampled_from(WORDS), max_size=30).map("".join))
def test_arbitrary_template_renders_or_raises_template_invalid(text):
    with suppress(TemplateInvalid):
        assert isinstance(fill(text), str)


@given(st.text(max_size=80), st.integers(1, 80))
def test_truncate_keeps_valid_utf8_within_the_limit(name, length):
    truncated = fill(f"{{{{ .RoleName | truncate {length} }}}}", RoleName=name)
    assert len(truncated.encode()) <= length
    assert name.startswith(truncated)
