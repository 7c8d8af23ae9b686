# Parse the teams file into flat maps. Malformed parts count as empty here, so that checks.tf can report all of them.

variable "text" {
  description = "The contents of the teams file."
  type        = string
}

locals {
  default_mounts = {
    kv         = "secret"
    database   = "database"
    pki        = "pki"
    sso        = "oidc"
    userpass   = "userpass"
    approle    = "apps"
    kubernetes = "kubernetes"
    github     = "github-actions"
  }

  # Some unquoted names, such as the key null or the value .inf, would fail here without the advice that yaml.tf gives.
  needs_quotes = !can(jsonencode(yamldecode(var.text))) && length(local.retyping_errors) > 0
  document     = yamldecode(local.needs_quotes ? "{environments: [], teams: {}}" : var.text)
  environments = try(sort(local.document.environments), [])
  mounts       = try(merge(local.default_mounts, local.document.mounts), local.default_mounts)
  teams        = try(merge({}, local.document.teams), {})

  members = flatten([
    for team, settings in local.teams : [
      for kind in ["groups", "users"] : [
        for name, levels in try(merge({}, settings[kind]), {}) :
        { location = "teams.${team}.${kind}.${name}", team = team, kind = kind, name = name, levels = levels }
      ]
    ]
  ])
  memberships = flatten([
    for member in local.members : [
      for environment, level in try(merge({}, member.levels), {}) :
      merge(member, { environment = environment, level = try(format("%s", level), jsonencode(level)) })
    ]
  ])
  apps = flatten([
    for team, settings in local.teams : [
      for name, app in try(merge({}, settings.apps), {}) : {
        location     = "teams.${team}.apps.${name}"
        team         = team
        name         = name
        settings     = app
        login        = try(format("%s", app.login), "")
        engines      = try(sort(app.engines), [])
        environments = try(distinct(sort(app.environments)), keys(app.namespaces), keys(app.branches), [])
      }
    ]
  ])
}

# There is only one output, so that no resource can bypass its precondition.
output "result" {
  description = "The mounts, the people's grants by TEAM.ENVIRONMENT.LEVEL, and the roles by TEAM.APP.ENVIRONMENT."
  value = {
    mounts = local.mounts
    grants = {
      for name, members in { for one in local.memberships : "${one.team}.${one.environment}.${one.level}" => one... } :
      name => {
        team        = members[0].team
        environment = members[0].environment
        level       = members[0].level
        groups      = [for member in members : member.name if member.kind == "groups"]
        users       = [for member in members : member.name if member.kind == "users"]
      }
    }
    roles = merge({}, [
      for app in local.apps : {
        for environment in app.environments : "${app.team}.${app.name}.${environment}" => {
          app         = app.settings
          engines     = app.engines
          environment = environment
          path        = "${app.team}/${environment}/${app.name}"
        }
      }
    ]...)
  }

  precondition {
    condition     = length(local.errors) == 0
    error_message = join("\n  ", concat(["The teams file is invalid:"], local.errors))
  }
}
