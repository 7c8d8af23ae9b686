needs: [unreachable]
scenarios:
  - name: roles
    steps:
      - POST sys/mounts/rq1: {type: rabbitmq}
      - {do: LIST rq1/roles, texts: exact}
      - POST rq1/roles/app: {tags: management, vhosts: '{"/":{"configure":".*","write":".*","read":".*"}}', vhost_topics: '{"/":{"amq.topic":{"write":".*","read":".*"}}}'}
      - GET rq1/roles/app
      - LIST rq1/roles
      - DELETE rq1/roles/app
      - {do: GET rq1/roles/app, texts: exact}
  - name: connection-and-lease
    steps:
      - POST sys/mounts/rq3: {type: rabbitmq}
      - {do: POST rq3/config/connection, body: {username: a, password: b}, note: no uri}
      - {do: POST rq3/config/connection, body: {connection_uri: "http://${unreachable}", password: b}, note: no username}
      - {do: POST rq3/config/connection, body: {connection_uri: "http://${unreachable}", username: a, password: b}, note: unreachable}
      - {do: POST rq3/config/connection, body: {connection_uri: "http://${unreachable}", username: a, password: b, verify_connection: false}}
      - POST rq3/config/lease: {ttl: 1800, max_ttl: 3600}
      - GET rq3/config/lease
      - {do: POST rq3/config/lease, body: {ttl: soon}}
