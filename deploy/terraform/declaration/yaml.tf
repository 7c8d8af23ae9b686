# Find the places where yamldecode silently returns something other than what the file's reader sees:
#
# - It turns the unquoted 1.10 into 1.1, 010 into 10, no into false, and a date into a timestamp.
# - It keeps the last of two equal keys, so that a second team could replace the first.
# - It lets a merge key override the keys before it, although YAML lets an explicit key win.
#
# Its result has no trace of these. So a copy of the text is decoded too, in which each word starts with a marker that
# has its position. In that copy, every scalar stays text, every key is unique, and << is an ordinary key.
#
# Terraform needs quadratic time to convert a tuple for toset, distinct or join. The file's words are therefore grouped
# in maps, and its lines are joined by a template.

locals {
  # A marker is a private-use character, LINE.WORD, and "q" if the word has quotes or needs none, or else "p".
  marker         = "\uE000"
  marker_pattern = "${local.marker}(\\d+)\\.\\d+([pq])"

  # Anchors, aliases, tags and YAML's other indicators get no marker, so that the copy has the same structure.
  word_boundary = "(?:^|[\\s,\\[\\]{}:])"
  plain_start   = "[^\\s,\\[\\]{}:&*!|>#\"'?.-]|[?.-]+[^\\s?.-]"

  # A word needs no quotes after the tag !!str, or as the number in repository_id. yamldecode retypes block scalars.
  exempt_context = "!!str +|repository_id[\"']?: +"

  # These parts change no value, but would be invalid next to a marker.
  redundant_syntax = "/^\uFEFF|(?m)^%YAML.*|!!int +([1-9]\\d*\\b)/"

  line_break    = strcontains(var.text, "\n") ? "\n" : "\r"
  bare_text     = replace(var.text, local.redundant_syntax, "$1")
  marked_plain  = replace(local.bare_text, "/(${local.word_boundary})(${local.plain_start})/", "$1${local.marker}p$2")
  marked_quoted = replace(local.marked_plain, "/(${local.word_boundary}[\"']+)([^\\s,\\[\\]{}:\"'])/", "$1${local.marker}q$2")
  marked_tagged = replace(local.marked_quoted, "/((?:${local.exempt_context})${local.marker})p/", "$${1}q")
  marked_lines = [
    for line_index, line in split(local.line_break, local.marked_tagged) : join("", [
      for index, part in split(local.marker, line) :
      index == 0 ? part : format("%s%06d.%06d%s", local.marker, line_index + 1, index, part)
    ])
  ]
  marked_text     = "%{for index, line in local.marked_lines}${index == 0 ? "" : "\n"}${line}%{endfor}"
  marked_document = try(yamldecode(local.marked_text), null)

  json_string    = "\"(?:[^\"\\\\]|\\\\.)*\""
  marked_strings = regexall("(${local.json_string})(:?)", jsonencode(local.marked_document))
  scalars = {
    for marked, suffixes in { for match in local.marked_strings : jsondecode(match[0]) => match[1]... } : marked => {
      text     = replace(marked, "/${local.marker_pattern}/", "")
      line     = try(tonumber(regex(local.marker_pattern, marked)[0]), 0)
      is_plain = try(regex("^${local.marker_pattern}", marked)[1], "") == "p"
      is_key   = contains(suffixes, ":")
    }
  }
  retyping_errors = [
    for scalar in local.scalars : "line ${scalar.line}: YAML does not read ${scalar.text} as text; write ${jsonencode(scalar.text)}, with the quotes"
    if scalar.is_plain && try(tostring(yamldecode(scalar.text)), null) != scalar.text
  ]

  # Terraform has no recursion. A valid file has six levels of maps, and each merge key adds one.
  maps_1 = [for map in [local.marked_document] : map if can(keys(map))]
  maps_2 = [for map in flatten([for parent in local.maps_1 : values(parent)]) : map if can(keys(map))]
  maps_3 = [for map in flatten([for parent in local.maps_2 : values(parent)]) : map if can(keys(map))]
  maps_4 = [for map in flatten([for parent in local.maps_3 : values(parent)]) : map if can(keys(map))]
  maps_5 = [for map in flatten([for parent in local.maps_4 : values(parent)]) : map if can(keys(map))]
  maps_6 = [for map in flatten([for parent in local.maps_5 : values(parent)]) : map if can(keys(map))]
  maps_7 = [for map in flatten([for parent in local.maps_6 : values(parent)]) : map if can(keys(map))]
  maps_8 = [for map in flatten([for parent in local.maps_7 : values(parent)]) : map if can(keys(map))]
  maps   = flatten([local.maps_1, local.maps_2, local.maps_3, local.maps_4, local.maps_5, local.maps_6, local.maps_7, local.maps_8])
  visits_by_key = merge(
    { for key, scalar in local.scalars : key => [] if scalar.is_key },
    { for key in flatten([for map in local.maps : keys(map)]) : key => true... },
  )
  unvisited_keys = [for key, visits in local.visits_by_key : key if length(visits) == 0]

  # For each map, the entries that set each name, in the order of the file. A merge key sets every name below it.
  # Terraform evaluates both results of a condition, so only `if` keeps the other keys from searching their values.
  entries_by_name = [
    for map in local.maps : {
      for entry in flatten([
        for key, value in map : [
          { name = local.scalars[key].text, line = local.scalars[key].line, is_merged = false },
          [
            for merged in [value] : [
              for name in distinct([
                for match in regexall("(${local.json_string})(:?)", jsonencode(merged)) :
                local.scalars[jsondecode(match[0])].text if match[1] == ":"
              ]) : { name = name, line = local.scalars[key].line, is_merged = true }
            ] if local.scalars[key].text == "<<"
          ],
        ]
      ]) : entry.name => entry... if entry.name != "<<"
    }
  ]
  overriding_errors = [
    for entries_by_name in local.entries_by_name : [
      for name, entries in entries_by_name : [
        for index, entry in slice(entries, 1, length(entries)) : entry.is_merged
        ? "line ${entry.line}: << would override the key \"${name}\" of line ${entries[index].line}; use one <<, as the first key of its map"
        : "line ${entry.line}: key \"${name}\" is repeated; it is also on line ${entries[index].line}"
        if entry.is_merged || !entries[index].is_merged
      ]
    ]
  ]

  # Editors and diffs show the text after such a character as part of the comment, but YAML starts a new line there.
  hidden_line_errors = [
    for index, line in split(local.line_break, var.text) : "line ${index + 1}: remove the invisible line break from the comment"
    if can(regex("#.*[\\r\\x{85}\\x{2028}\\x{2029}]\\s*[^\\s#]", line))
  ]

  yaml_errors = distinct(flatten([
    local.retyping_errors,
    local.overriding_errors,
    local.hidden_line_errors,
    [for key in local.unvisited_keys : "line ${local.scalars[key].line}: the maps are nested too deeply"],
    # A syntax error needs no entry, because yamldecode reports it with its line.
    can(yamldecode(var.text)) && !can(yamldecode(local.marked_text)) ? ["remove tags such as !!float, and put a space before each comment"] : [],
  ]))
}
