ignore: [data.current_metadata_version, data.metadata_cas_required]  # keys that only OpenBao has
scenarios:
  - name: write-returns-version-metadata
    note: a write returns 200 with the new version's metadata, not with the data; a read wraps data in data
    steps:
      - POST sys/mounts/k2a: {type: kv, options: {version: "2"}}
      - {do: POST k2a/data/app, body: {data: {user: u, pass: p}}, wait: 0.5}
      - GET k2a/data/app
      - POST k2a/data/app: {data: {user: u2}}
      - GET k2a/data/app
      - GET k2a/data/app?version=1
      - GET k2a/data/app?version=2
      - {do: "GET k2a/data/app?version=0", note: 0 means the latest}
      - {do: "GET k2a/data/app?version=3", texts: exact}
      - {do: GET k2a/data/nothing, texts: exact}

  - name: data-types-survive
    steps:
      - {do: POST sys/mounts/k2types, body: {type: kv, options: {version: "2"}}, setup: true}
      - {do: POST k2types/data/n, wait: 0.5, raw: '{"data":{"int":9007199254740991,"f":1.5,"t":true,"nul":null,"arr":[1,{"k":"v"}],"obj":{"a":{}},"ütf":"ß🔐"}}', headers: {Content-Type: application/json}}
      - GET k2types/data/n

  - name: empty-data-is-a-version-too
    steps:
      - {do: POST sys/mounts/k2empty, body: {type: kv, options: {version: "2"}}, setup: true}
      - {do: POST k2empty/data/e, body: {data: {}}, wait: 0.5}
      - GET k2empty/data/e

  - name: body-without-data
    note: the key `data` is required and must be a map; other keys in addition to data and options are ignored
    steps:
      - {do: POST sys/mounts/k2nodata, body: {type: kv, options: {version: "2"}}, setup: true}
      - {do: POST k2nodata/data/a, body: {user: u}, wait: 0.5, texts: exact}
      - {do: POST k2nodata/data/a, body: {}, texts: exact}
      - {do: POST k2nodata/data/a, body: {data: text}}
      - {do: POST k2nodata/data/a, body: {data: [1]}}
      - {do: POST k2nodata/data/a, raw: '{"data":'}
      - {do: GET k2nodata/data/a, texts: exact}
      - {do: POST k2nodata/data/a, body: {data: {v: 1}, extra: x}, ignore: [warnings]}

  - name: paths-without-the-data-prefix
    note: a version 2 mount has no secrets at its root; the clients' help text rests on this 404
    steps:
      - {do: POST sys/mounts/k2pre, body: {type: kv, options: {version: "2"}}, setup: true}
      - {do: GET k2pre/app, wait: 0.5, ignore: [data, warnings]}
      - {do: POST k2pre/app, body: {v: "1"}, ignore: [data, warnings]}
      - {do: LIST k2pre/app, ignore: [data, warnings]}
      - {do: LIST k2pre/, ignore: [data, warnings]}

  - name: cas-guards-a-write
    note: cas 0 means "only if there is no version yet"; a wrong cas is 400
    steps:
      - {do: POST sys/mounts/k2cas, body: {type: kv, options: {version: "2"}}, setup: true}
      - {do: POST k2cas/data/a, body: {options: {cas: 0}, data: {v: 1}}, wait: 0.5}
      - {do: POST k2cas/data/a, body: {options: {cas: 0}, data: {v: 2}}, texts: exact}
      - {do: POST k2cas/data/a, body: {options: {cas: 2}, data: {v: 2}}, texts: exact}
      - POST k2cas/data/a: {options: {cas: 1}, data: {v: 2}}
      - {do: POST k2cas/data/a, body: {data: {v: 3}}, note: without cas a write always wins}
      - {do: GET k2cas/data/a, only: [data.data, data.metadata.version]}
      - {do: POST k2cas/data/b, body: {options: {cas: 1}, data: {v: 1}}, texts: exact}

  - name: cas-required-by-the-mount
    steps:
      - {do: POST sys/mounts/k2req, body: {type: kv, options: {version: "2"}}, setup: true}
      - {do: POST k2req/config, body: {cas_required: true}, wait: 0.5}
      - GET k2req/config
      - {do: POST k2req/data/a, body: {data: {v: 1}}, texts: exact}
      - POST k2req/data/a: {options: {cas: 0}, data: {v: 1}}
      - {do: PATCH k2req/data/a, body: {data: {w: 1}}, headers: {Content-Type: application/merge-patch+json}, texts: exact}
      - {do: PATCH k2req/data/a, body: {options: {cas: 1}, data: {w: 1}}, headers: {Content-Type: application/merge-patch+json}}
      - {do: POST k2req/metadata/a, body: {cas_required: false}, note: a warning that the mount's setting wins}
      - {do: POST k2req/data/a, body: {data: {v: 1}}, texts: exact}

  - name: cas-required-by-the-secret
    steps:
      - {do: POST sys/mounts/k2reqkey, body: {type: kv, options: {version: "2"}}, setup: true}
      - {do: POST k2reqkey/metadata/a, body: {cas_required: true}, wait: 0.5}
      - {do: POST k2reqkey/data/a, body: {data: {v: 1}}, texts: exact}
      - POST k2reqkey/data/a: {options: {cas: 0}, data: {v: 1}}
      - POST k2reqkey/data/b: {data: {v: 1}}
      - POST k2reqkey/metadata/a: {cas_required: false}
      - POST k2reqkey/data/a: {data: {v: 2}}

  - name: config-defaults-and-partial-update
    note: max_versions 0 means 10; a write changes only the fields it has; durations come back as Go text
    steps:
      - {do: POST sys/mounts/k2conf, body: {type: kv, options: {version: "2"}}, setup: true}
      - {do: GET k2conf/config, wait: 0.5}
      - POST k2conf/config: {max_versions: 5}
      - POST k2conf/config: {delete_version_after: 3h25m19s}
      - GET k2conf/config
      - POST k2conf/config: {cas_required: true, delete_version_after: 90}
      - GET k2conf/config
      - POST k2conf/config: {delete_version_after: 0}
      - GET k2conf/config
      - POST k2conf/config: {}
      - GET k2conf/config
      - POST k2conf/config: {max_versions: many}
      - POST k2conf/config: {delete_version_after: soon}

  - name: delete-and-undelete-the-latest
    note: >-
      reading a deleted version is 404 with a body that has data.data null and data.metadata with deletion_time,
      and no `errors` key
    steps:
      - {do: POST sys/mounts/k2del, body: {type: kv, options: {version: "2"}}, setup: true}
      - {do: POST k2del/data/a, body: {data: {v: 1}}, wait: 0.5, setup: true}
      - {do: POST k2del/data/a, body: {data: {v: 2}}, setup: true}
      - DELETE k2del/data/a
      - GET k2del/data/a
      - {do: "GET k2del/data/a?version=1", note: older versions are untouched}
      - GET k2del/metadata/a
      - LIST k2del/metadata/
      - POST k2del/undelete/a: {versions: [2]}
      - GET k2del/data/a
      - DELETE k2del/data/a
      - {do: DELETE k2del/data/a, note: a second delete changes nothing and is 204}
      - DELETE k2del/data/never

  - name: write-after-delete
    note: numbering goes on; the deleted version stays deleted
    steps:
      - {do: POST sys/mounts/k2wad, body: {type: kv, options: {version: "2"}}, setup: true}
      - {do: POST k2wad/data/a, body: {data: {v: 1}}, wait: 0.5, setup: true}
      - DELETE k2wad/data/a
      - POST k2wad/data/a: {data: {v: 2}}
      - {do: GET k2wad/data/a, only: [data.data, data.metadata.version, data.metadata.deletion_time]}
      - {do: "GET k2wad/data/a?version=1"}

  - name: delete-chosen-versions
    steps:
      - {do: POST sys/mounts/k2delv, body: {type: kv, options: {version: "2"}}, setup: true}
      - {do: POST k2delv/data/a, body: {data: {v: 1}}, wait: 0.5, setup: true}
      - {do: POST k2delv/data/a, body: {data: {v: 2}}, setup: true}
      - {do: POST k2delv/data/a, body: {data: {v: 3}}, setup: true}
      - POST k2delv/delete/a: {versions: [1, 3]}
      - {do: GET k2delv/data/a, ignore: [data.metadata.custom_metadata]}
      - GET k2delv/data/a?version=2
      - GET k2delv/data/a?version=1
      - GET k2delv/metadata/a
      - PUT k2delv/undelete/a: {versions: "1,3"}
      - {do: GET k2delv/metadata/a, note: versions may be a list or comma-separated text}
      - {do: POST k2delv/delete/a, body: {}, texts: exact}
      - {do: POST k2delv/undelete/a, body: {versions: []}, texts: exact}
      - {do: POST k2delv/delete/a, body: {versions: [99]}, note: a version that is not there is passed over}
      - {do: POST k2delv/delete/never, body: {versions: [1]}}
      - {do: POST k2delv/undelete/never, body: {versions: [1]}}
      - {do: POST k2delv/delete/a, body: {versions: [x]}}

  - name: destroy-is-for-ever
    note: a destroyed version returns 404 with metadata.destroyed true; undelete does not bring it back
    steps:
      - {do: POST sys/mounts/k2des, body: {type: kv, options: {version: "2"}}, setup: true}
      - {do: POST k2des/data/a, body: {data: {v: 1}}, wait: 0.5, setup: true}
      - {do: POST k2des/data/a, body: {data: {v: 2}}, setup: true}
      - POST k2des/destroy/a: {versions: [1]}
      - GET k2des/data/a?version=1
      - {do: GET k2des/data/a, only: [data.data]}
      - GET k2des/metadata/a
      - POST k2des/undelete/a: {versions: [1]}
      - GET k2des/data/a?version=1
      - PUT k2des/destroy/a: {versions: [2]}
      - GET k2des/data/a
      - {do: DELETE k2des/data/a, note: deleting a destroyed version does not set deletion_time}
      - GET k2des/data/a
      - {do: POST k2des/destroy/a, body: {}, texts: exact}
      - POST k2des/destroy/never: {versions: [1]}

  - name: max-versions-of-the-mount
    note: the oldest versions vanish (plain 404), oldest_version moves up
    steps:
      - {do: POST sys/mounts/k2max, body: {type: kv, options: {version: "2"}}, setup: true}
      - {do: POST k2max/config, body: {max_versions: 2}, wait: 0.5, setup: true}
      - {do: POST k2max/data/a, body: {data: {v: 1}}, setup: true}
      - GET k2max/metadata/a
      - {do: POST k2max/data/a, body: {data: {v: 2}}, setup: true}
      - GET k2max/metadata/a
      - {do: POST k2max/data/a, body: {data: {v: 3}}, setup: true}
      - GET k2max/metadata/a
      - {do: "GET k2max/data/a?version=1", texts: exact}
      - {do: "GET k2max/data/a?version=2", only: [data.data]}
      - {do: POST k2max/data/a, body: {data: {v: 4}}, setup: true}
      - GET k2max/metadata/a

  - name: max-versions-of-the-secret
    note: the greater of the mount's and the secret's max_versions holds
    steps:
      - {do: POST sys/mounts/k2maxk, body: {type: kv, options: {version: "2"}}, setup: true}
      - {do: POST k2maxk/config, body: {max_versions: 2}, wait: 0.5, setup: true}
      - {do: POST k2maxk/metadata/more, body: {max_versions: 3}, setup: true}
      - {do: POST k2maxk/metadata/less, body: {max_versions: 1}, setup: true}
      - {do: POST k2maxk/data/more, body: {data: {v: 1}}, setup: true}
      - {do: POST k2maxk/data/more, body: {data: {v: 2}}, setup: true}
      - {do: POST k2maxk/data/more, body: {data: {v: 3}}, setup: true}
      - {do: POST k2maxk/data/more, body: {data: {v: 4}}, setup: true}
      - GET k2maxk/metadata/more
      - {do: POST k2maxk/data/less, body: {data: {v: 1}}, setup: true}
      - {do: POST k2maxk/data/less, body: {data: {v: 2}}, setup: true}
      - {do: POST k2maxk/data/less, body: {data: {v: 3}}, setup: true}
      - GET k2maxk/metadata/less

  - name: delete-version-after
    note: deletion_time is set at the write to created_time + the period and the version is 404 from then on
    steps:
      - {do: POST sys/mounts/k2dva, body: {type: kv, options: {version: "2"}}, setup: true}
      - {do: POST k2dva/metadata/a, body: {delete_version_after: 2s}, wait: 0.5}
      - POST k2dva/data/a: {data: {v: 1}}
      - GET k2dva/data/a
      - {do: GET k2dva/data/a, wait: 2.5}
      - GET k2dva/metadata/a
      - {do: POST k2dva/undelete/a, body: {versions: [1]}, note: an undelete starts the period again}
      - GET k2dva/data/a

  - name: patch-merges
    note: >-
      JSON merge patch of the latest version: null removes a key, maps merge, lists are replaced; the response is a
      new version
    steps:
      - {do: POST sys/mounts/k2patch, body: {type: kv, options: {version: "2"}}, setup: true}
      - {do: POST k2patch/data/a, wait: 0.5, setup: true, body: {data: {keep: 1, drop: 2, list: [1, 2], map: {x: 1, y: 2}}}}
      - {do: PATCH k2patch/data/a, body: {data: {drop: null, add: new, list: [3], map: {y: null, z: 3}}}, headers: {Content-Type: application/merge-patch+json}}
      - {do: GET k2patch/data/a, only: [data.data, data.metadata.version]}
      - {do: PATCH k2patch/data/a, body: {data: {map: text}}, headers: {Content-Type: application/merge-patch+json; charset=utf-8}}
      - {do: GET k2patch/data/a, only: [data.data]}
      - {do: "GET k2patch/data/a?version=1", only: [data.data]}

  - name: patch-errors
    steps:
      - {do: POST sys/mounts/k2perr, body: {type: kv, options: {version: "2"}}, setup: true}
      - {do: PATCH k2perr/data/never, wait: 0.5, body: {data: {v: 1}}, headers: {Content-Type: application/merge-patch+json}, ignore: [data, errors]}
      - {do: POST k2perr/data/a, body: {data: {v: 1}}, setup: true}
      - {do: PATCH k2perr/data/a, body: {data: {v: 2}}, headers: {Content-Type: application/json}, note: 415}
      - {do: PATCH k2perr/data/a, body: {v: 2}, headers: {Content-Type: application/merge-patch+json}, texts: exact}
      - {do: PATCH k2perr/data/a, body: {options: {cas: 7}, data: {v: 2}}, headers: {Content-Type: application/merge-patch+json}, texts: exact}
      - {do: PATCH k2perr/data/a, body: {options: {cas: 1}, data: {v: 2}}, headers: {Content-Type: application/merge-patch+json}}
      - {do: DELETE k2perr/data/a, setup: true}
      - {do: PATCH k2perr/data/a, body: {data: {v: 3}}, headers: {Content-Type: application/merge-patch+json}, note: 404 with the deleted version's metadata}
      - {do: POST k2perr/destroy/a, body: {versions: [2]}, setup: true}
      - {do: PATCH k2perr/data/a, body: {data: {v: 3}}, headers: {Content-Type: application/merge-patch+json}}

  - name: subkeys
    note: the shape of the data with every leaf null; depth cuts maps off to null
    steps:
      - {do: POST sys/mounts/k2sub, body: {type: kv, options: {version: "2"}}, setup: true}
      - {do: POST k2sub/data/a, wait: 0.5, setup: true, body: {data: {s: x, l: [1, {a: b}], m: {n: {o: 1, p: {q: 2}}, e: {}}, nul: null}}}
      - GET k2sub/subkeys/a
      - GET k2sub/subkeys/a?depth=1
      - GET k2sub/subkeys/a?depth=2
      - GET k2sub/subkeys/a?depth=3
      - {do: POST k2sub/data/a, setup: true, body: {data: {only: 1}}}
      - {do: "GET k2sub/subkeys/a?version=1&depth=1"}
      - GET k2sub/subkeys/a
      - {do: "GET k2sub/subkeys/a?version=9", texts: exact}
      - {do: GET k2sub/subkeys/never, texts: exact}

  - name: list-metadata
    note: deleted secrets stay in the list until their metadata goes; LIST on data/ is not there
    steps:
      - {do: POST sys/mounts/k2list, body: {type: kv, options: {version: "2"}}, setup: true}
      - {do: LIST k2list/metadata/, wait: 0.5, texts: exact}
      - {do: POST k2list/data/b, body: {data: {v: 1}}, setup: true}
      - {do: POST k2list/data/team/x/y, body: {data: {v: 1}}, setup: true}
      - {do: POST k2list/data/team, body: {data: {v: 1}}, setup: true}
      - {do: POST k2list/metadata/meta-only, body: {max_versions: 3}, setup: true}
      - LIST k2list/metadata/
      - LIST k2list/metadata
      - LIST k2list/metadata/team
      - LIST k2list/metadata/team/
      - GET k2list/metadata/team?list=true
      - {do: LIST k2list/metadata/none, texts: exact}
      - {do: LIST k2list/data/, status_only: true, also: [404, 405]}
      - {do: DELETE k2list/data/b, setup: true}
      - LIST k2list/metadata/
      - DELETE k2list/metadata/b
      - LIST k2list/metadata/

  - name: metadata-before-any-data
    note: current_version 0, no versions; reading the data is a plain 404
    steps:
      - {do: POST sys/mounts/k2m0, body: {type: kv, options: {version: "2"}}, setup: true}
      - {do: POST k2m0/metadata/a, wait: 0.5, body: {max_versions: 4, cas_required: true, delete_version_after: 1h, custom_metadata: {owner: me}}}
      - GET k2m0/metadata/a
      - {do: GET k2m0/data/a, texts: exact}
      - POST k2m0/data/a: {options: {cas: 0}, data: {v: 1}}
      - GET k2m0/metadata/a
      - {do: GET k2m0/metadata/never, texts: exact}

  - name: metadata-update-keeps-other-fields
    note: custom_metadata is replaced as a whole by POST
    steps:
      - {do: POST sys/mounts/k2m1, body: {type: kv, options: {version: "2"}}, setup: true}
      - {do: POST k2m1/data/a, wait: 0.5, body: {data: {v: 1}}, setup: true}
      - GET k2m1/metadata/a
      - POST k2m1/metadata/a: {custom_metadata: {a: "1", b: "2"}}
      - GET k2m1/metadata/a
      - PUT k2m1/metadata/a: {max_versions: 7}
      - GET k2m1/metadata/a
      - POST k2m1/metadata/a: {custom_metadata: {c: "3"}}
      - GET k2m1/metadata/a
      - {do: GET k2m1/data/a, only: [data.metadata.custom_metadata]}
      - {do: POST k2m1/data/a, body: {data: {v: 2}}, only: [data.custom_metadata, data.version]}
      - POST k2m1/metadata/a: {}
      - POST k2m1/metadata/a: {custom_metadata: {}}
      - GET k2m1/metadata/a

  - name: custom-metadata-limits
    note: at most 64 keys; keys up to 128 and values up to 512 bytes, not empty, printable; values become text
    steps:
      - {do: POST sys/mounts/k2cm, body: {type: kv, options: {version: "2"}}, setup: true}
      - {do: POST k2cm/metadata/a, wait: 0.5, body: {custom_metadata: {n: 5, t: true, f: 1.5}}}
      - GET k2cm/metadata/a
      - POST k2cm/metadata/b: {custom_metadata: {k: ""}}
      - POST k2cm/metadata/b: {custom_metadata: {"": v}}
      - POST k2cm/metadata/b: {custom_metadata: {k: "a\u0001b"}}
      - POST k2cm/metadata/b: {custom_metadata: {k: {nested: map}}}
      - POST k2cm/metadata/b: {custom_metadata: text}
      - POST k2cm/metadata/b: {custom_metadata: {kkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkk: v}}
      - {do: GET k2cm/metadata/b, texts: exact}

  - name: metadata-patch
    note: a merge patch of the metadata; null removes one custom_metadata key, null at a field resets it
    steps:
      - {do: POST sys/mounts/k2mp, body: {type: kv, options: {version: "2"}}, setup: true}
      - {do: POST k2mp/metadata/a, wait: 0.5, setup: true, body: {max_versions: 4, cas_required: true, delete_version_after: 1h, custom_metadata: {a: "1", b: "2"}}}
      - {do: PATCH k2mp/metadata/a, body: {custom_metadata: {b: null, c: "3"}}, headers: {Content-Type: application/merge-patch+json}}
      - GET k2mp/metadata/a
      - {do: PATCH k2mp/metadata/a, body: {max_versions: 8}, headers: {Content-Type: application/merge-patch+json}}
      - GET k2mp/metadata/a
      - {do: PATCH k2mp/metadata/a, body: {cas_required: false, delete_version_after: 30m}, headers: {Content-Type: application/merge-patch+json}}
      - GET k2mp/metadata/a
      - {do: PATCH k2mp/metadata/never, body: {max_versions: 8}, headers: {Content-Type: application/merge-patch+json}, ignore: [data, errors]}
      - {do: PATCH k2mp/metadata/a, body: {max_versions: 8}, headers: {Content-Type: application/json}}

  - name: metadata-delete-removes-everything
    note: numbering starts at 1 again; undelete has nothing to bring back
    steps:
      - {do: POST sys/mounts/k2md, body: {type: kv, options: {version: "2"}}, setup: true}
      - {do: POST k2md/data/a, wait: 0.5, setup: true, body: {data: {v: 1}}}
      - {do: POST k2md/data/a, setup: true, body: {data: {v: 2}}}
      - DELETE k2md/metadata/a
      - {do: GET k2md/data/a, texts: exact}
      - {do: "GET k2md/data/a?version=1", texts: exact}
      - {do: GET k2md/metadata/a, texts: exact}
      - POST k2md/undelete/a: {versions: [1]}
      - {do: GET k2md/data/a, texts: exact}
      - POST k2md/data/a: {data: {v: 3}}
      - DELETE k2md/metadata/never

  - name: policies-name-the-prefixes
    note: access is granted per prefix (data/, metadata/, delete/ ...), not per secret
    steps:
      - {do: POST sys/mounts/k2acl, body: {type: kv, options: {version: "2"}}, setup: true}
      - {do: POST k2acl/data/a, wait: 0.5, setup: true, body: {data: {v: 1}}}
      - {do: PUT sys/policies/acl/k2-data, body: {policy: 'path "k2acl/data/*" { capabilities = ["read"] } path "k2acl/metadata/*" { capabilities = ["list"] } path "k2acl/delete/*" { capabilities = ["update"] }'}, setup: true}
      - {do: POST auth/token/create, body: {policies: [k2-data]}, save: {t: auth.client_token}, setup: true}
      - {do: GET k2acl/data/a, as: t, only: [data.data]}
      - {do: GET k2acl/metadata/a, as: t, texts: exact}
      - {do: LIST k2acl/metadata/, as: t}
      - {do: DELETE k2acl/data/a, as: t, texts: exact}
      - {do: POST k2acl/delete/a, as: t, body: {versions: [1]}}
      - {do: GET k2acl/data/a, as: t}
      - {do: POST k2acl/undelete/a, as: t, body: {versions: [1]}, texts: exact}
      - {do: POST k2acl/destroy/a, as: t, body: {versions: [1]}, texts: exact}

  - name: upgrade-from-version-1
    note: the old secrets become version 1 of version 2 secrets; the upgrade runs in the background
    steps:
      - {do: POST sys/mounts/k2up, body: {type: kv, options: {version: "1"}}, setup: true}
      - {do: POST k2up/a, body: {v: "1", ttl: 1h}, setup: true}
      - {do: POST k2up/team/b, body: {v: "2"}, setup: true}
      - {do: POST sys/mounts/k2up/tune, body: {options: {version: "2"}}, ignore: [warnings], also: [204]}
      - {do: GET k2up/data/a, wait: 3, ignore: [lease_duration]}
      - {do: GET k2up/metadata/a, ignore: [data.created_time, data.updated_time]}
      - LIST k2up/metadata/
      - {do: GET k2up/data/team/b, only: [data.data, data.metadata.version]}
      - POST k2up/data/a: {data: {v: "3"}}
      - {do: "GET k2up/data/a?version=1", only: [data.data]}
      - {do: POST sys/mounts/k2up/tune, body: {options: {version: "1"}}, note: there is no way back}

  - name: internal-ui-mounts-tells-the-version
    note: clients (vault kv, hvac) query sys/internal/ui/mounts/PATH to learn whether to insert data/
    steps:
      - {do: POST sys/mounts/k2ui/deep, body: {type: kv, options: {version: "2"}}, setup: true}
      - {do: POST sys/mounts/k1ui, body: {type: kv}, setup: true}
      - {do: GET sys/internal/ui/mounts/k2ui/deep/some/secret, only: [data.path, data.type, data.options]}
      - {do: GET sys/internal/ui/mounts/k1ui/x, only: [data.path, data.type]}
      - {do: GET sys/internal/ui/mounts/nosuch/x, texts: exact}
      - {do: GET sys/internal/ui/mounts/k1ui/x, as: none, status_only: true}
