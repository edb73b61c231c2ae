# Three nodes with TLS on one host, and the service `synod` for commands. docs/machines.md has the steps.
name: synod

x-program: &program
  image: ${SYNOD_IMAGE:?set it to the image of Synod}
  # The owner of the certificates and of the data directories.
  user: ${SYNOD_USER:?set it to UID:GID}
  read_only: true
  cap_drop: [ALL]
  environment:
    SYNOD_CONFIG: /etc/synod/group.yaml

x-node: &node
  <<: *program
  restart: unless-stopped
  stop_grace_period: 30s

services:
  a:
    <<: *node
    command: [node, --name=a, --data-dir=/data, --tls-dir=/tls]
    volumes: [./group.yaml:/etc/synod/group.yaml:ro, ./nodes/a:/tls:ro, ./data/a:/data]
  b:
    <<: *node
    command: [node, --name=b, --data-dir=/data, --tls-dir=/tls]
    volumes: [./group.yaml:/etc/synod/group.yaml:ro, ./nodes/b:/tls:ro, ./data/b:/data]
  c:
    <<: *node
    command: [node, --name=c, --data-dir=/data, --tls-dir=/tls]
    volumes: [./group.yaml:/etc/synod/group.yaml:ro, ./nodes/c:/tls:ro, ./data/c:/data]
  synod:
    <<: *program
    profiles: [commands]
    volumes: [.:/etc/synod]
