# Redis services in the shapes that applications ship. Only IMAGE changes during the test.
x-service: &service
  image: ${IMAGE}
x-check: &check
  interval: 2s
  retries: 60

services:
  # No command, and a bind mount that Docker creates for root.
  bind-mount:
    <<: *service
    volumes: ["./bind-mount:/data"]
    healthcheck: {<<: *check, test: [CMD, redis-cli, ping]}
  # No volume but the image's own, which Compose passes on to the next container.
  anonymous:
    <<: *service
    healthcheck: {<<: *check, test: redis-cli ping || exit 1}
  flags:
    <<: *service
    command: --save 60 1 --loglevel warning
    volumes: ["flags:/data"]
    healthcheck: {<<: *check, test: [CMD-SHELL, redis-cli ping | grep PONG]}
  valkey-shell:
    <<: *service
    command: [sh, -c, valkey-server --appendonly yes --requirepass $$PASSWORD --unixsocket /run/valkey/valkey.sock]
    environment: &password {PASSWORD: a-password-for-the-test}
    volumes: ["valkey-shell:/data"]
    healthcheck: {<<: *check, test: 'test "$$(valkey-cli --pass "$$PASSWORD" ping)" = PONG'}
  few-capabilities:
    <<: *service
    command: valkey-server --save 30 1 --loglevel warning
    cap_drop: [ALL]
    cap_add: [SETUID, SETGID, DAC_OVERRIDE]
    volumes: ["few-capabilities:/data"]
    healthcheck: {<<: *check, test: [CMD, valkey-cli, ping]}
  redis-shell:
    <<: *service
    command: [sh, -c, 'redis-server --requirepass "$$PASSWORD"']
    environment: *password
    volumes: ["./redis-shell:/data"]
    healthcheck: {<<: *check, test: 'redis-cli -a "$$PASSWORD" ping | grep PONG'}
  locked-down:
    <<: *service
    command: /etc/redis.conf
    user: "1234:1234"
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    volumes: ["locked-down:/data", "./redis.conf:/etc/redis.conf:ro"]
    healthcheck: {<<: *check, test: [CMD, redis-cli, ping]}

volumes:
  flags:
  valkey-shell:
  few-capabilities:
  locked-down:
