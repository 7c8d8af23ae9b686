# Find the mistakes in the teams file. A variable's type cannot do this, because Terraform drops unknown keys.

locals {
  login_keys = {
    approle    = ["environments"]
    kubernetes = ["service_account", "namespaces"]
    github     = ["repository", "repository_id", "branches"]
  }

  # A name has no wildcard, slash or template, which would widen a policy. It has no dot, which separates the parts of
  # a policy's name, and no capital, because the server ignores case there. The provider splits a claim at commas.
  # A control character comes from a backslash in double quotes, as in "CORP\admins".
  formats = {
    name            = { pattern = "[a-z0-9]+([_-][a-z0-9]+)*", hint = "lower-case letters and digits, joined by - or _" }
    mount           = { pattern = "\\w[\\w.-]*(/\\w[\\w.-]*)*", hint = "a path without wildcards or a final slash" }
    users           = { pattern = "[a-z0-9_][a-z0-9_.@-]*", hint = "a username in lower case" }
    groups          = { pattern = "[^\\s\\p{Cc}]([^\\p{Cc}]*[^\\s\\p{Cc}])?", hint = "the group's name at the provider, in single quotes if it has a backslash" }
    service_account = { pattern = "[a-z0-9][a-z0-9.-]*", hint = "the name of one service account" }
    namespaces      = { pattern = "[a-z0-9][a-z0-9-]*", hint = "the name of one namespace" }
    repository      = { pattern = "[\\w.-]+/[\\w.-]+", hint = "OWNER/NAME" }
    repository_id   = { pattern = "[0-9]+", hint = "the repository's numeric ID" }
    branches        = { pattern = "[^\\s\\p{Cc},*]+", hint = "the name of one branch" }
  }

  # The maps that have fixed keys.
  records = concat(
    [
      { location = "top level", value = local.document, required = ["environments", "teams"], optional = ["mounts"] },
      { location = "mounts", value = local.mounts, required = [], optional = keys(local.default_mounts) },
    ],
    [
      for name, team in local.teams :
      { location = "teams.${name}", value = team, required = [], optional = ["groups", "users", "apps"] }
    ],
    [
      for app in local.apps : {
        location = app.location
        value    = app.settings
        required = concat(["login"], local.login_keys[app.login])
        optional = ["engines"]
      } if can(local.login_keys[app.login])
    ],
  )

  shape_errors = [
    [for record in local.records : "${record.location}: must be a map" if !can(keys(record.value))],
    [for member in local.members : "${member.location}: must map environments to levels" if !can(keys(member.levels))],
    [
      for record in local.records : [
        [for key in record.required : "${record.location}: missing key \"${key}\"" if !can(record.value[key])],
        [
          for key in ["mounts", "teams", "groups", "users", "apps", "namespaces", "branches"] :
          "${record.location}: \"${key}\" must be a map" if can(record.value[key]) && !can(keys(record.value[key]))
        ],
        [
          for key in ["environments", "engines"] :
          "${record.location}: \"${key}\" must be a list" if can(record.value[key]) && !can(sort(record.value[key]))
        ],
      ]
    ],
  ]

  choices = flatten([
    [
      for record in local.records : {
        location = record.location
        noun     = "key"
        values   = try(keys(record.value), [])
        allowed  = concat(record.required, record.optional)
      }
    ],
    [
      for one in local.memberships : [
        { location = one.location, noun = "environment", values = [one.environment], allowed = local.environments },
        { location = one.location, noun = "level", values = [one.level], allowed = ["read", "write", "delete"] },
      ]
    ],
    [
      for app in local.apps : [
        { location = app.location, noun = "environment", values = app.environments, allowed = local.environments },
        { location = app.location, noun = "login", values = [app.login], allowed = keys(local.login_keys) },
        { location = app.location, noun = "engine", values = app.engines, allowed = ["database", "pki"] },
      ]
    ],
  ])
  choice_errors = [
    for choice in local.choices : [
      for value in choice.values :
      "${choice.location}: unknown ${choice.noun} \"${value}\"; use one of ${join(", ", choice.allowed)}"
      if !contains(choice.allowed, value)
    ]
  ]

  fields = flatten([
    { location = "environments", format = "name", values = local.environments },
    { location = "teams", format = "name", values = keys(local.teams) },
    { location = "mounts", format = "mount", values = values(local.mounts) },
    [for member in local.members : { location = member.location, format = member.kind, values = [member.name] }],
    [
      for app in local.apps : [
        { location = app.location, format = "name", values = [app.name] },
        [
          for key in ["service_account", "repository", "repository_id"] :
          { location = "${app.location}.${key}", format = key, values = try([app.settings[key]], []) }
        ],
        [
          for key in ["namespaces", "branches"] :
          { location = "${app.location}.${key}", format = key, values = try(values(app.settings[key]), []) }
        ],
      ]
    ],
  ])
  format_errors = [
    for field in local.fields : [
      for value in field.values :
      "${field.location}: invalid value ${jsonencode(value)}; use ${local.formats[field.format].hint}"
      if !can(regex("^(?:${local.formats[field.format].pattern})$", value))
    ]
  ]

  case_errors = [
    for spellings in { for member in local.members : lower(member.name) => member.name... if member.kind == "groups" } :
    "groups ${jsonencode(distinct(spellings))} differ only in case" if length(distinct(spellings)) > 1
  ]

  errors = flatten([local.yaml_errors, local.shape_errors, local.choice_errors, local.format_errors, local.case_errors])
}
