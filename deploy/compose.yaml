# SPDX-License-Identifier: Apache-2.0
# Three nodes on one machine, with identical command lines. See docs/store/deployment.md.
x-node: &node
  image: skein:0.11.0
  command:
    - serve
    - --discover=seeds:db1,db2,db3
    - --expect=3
    - --secret-file=/run/secrets/cluster
    - --listen=0.0.0.0:7001
    - --redis-mode=standalone
    - --requirepass-file=/run/secrets/password
    - --http=0.0.0.0:7201
    - --allow-plaintext
  secrets: [cluster, password]
  # Docker does not start an "on-failure" container again after the machine has rebooted.
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  stop_grace_period: 20s
  healthcheck:
    test: [CMD, skein, cluster, members, --connect=127.0.0.1:7001,
      --password-file=/run/secrets/password]
    interval: 10s
    start_period: 30s

services:
  db1:
    <<: *node
    build:
      context: ..
      dockerfile: deploy/Containerfile
    volumes: ["db1:/data"]
    ports: ["127.0.0.1:7001:7001"]
  db2:
    <<: *node
    depends_on: [db1] # for the image
    volumes: ["db2:/data"]
    ports: ["127.0.0.1:7002:7001"]
  db3:
    <<: *node
    depends_on: [db1]
    volumes: ["db3:/data"]
    ports: ["127.0.0.1:7003:7001"]

volumes:
  db1:
  db2:
  db3:

secrets:
  cluster:
    file: cluster.secret
  password:
    file: password.secret
