# A Docker Compose application with replicated named volumes. It has a private Docker daemon, which hanode fences with the containers.
#
# [each node] Install Docker and Compose:
#     apt install -y docker.io docker-compose
# [first node] Put your project in /srv/app, or use this one and replace "secret". Save its images there, and move it into a volume:
#     mkdir -p /srv/app/docker-volumes
#     printf 'services:\n  db:\n    image: redis:7\n    command: redis-server /redis.conf\n    restart: always\n    ports: ["6379:6379"]\n    volumes: ["data:/data", "./redis.conf:/redis.conf:ro"]\nvolumes:\n  data:\n' > /srv/app/docker-compose.yml
#     printf 'dir /data\nappendonly yes\nappendfsync always\nrequirepass secret\n' > /srv/app/redis.conf
#     docker pull redis:7
#     docker save -o /srv/app/docker-images.tar redis:7
#     hanode volume adopt app/project --from /srv/app
# [each node] Disable the system's Docker daemon. Two daemons would overwrite each other's firewall rules:
#     systemctl disable --now docker.socket docker containerd
#
# To reach the private daemon on the active node: export DOCKER_HOST=unix:///run/app-docker/docker.sock
# docs/guides/containers.md explains the start command, and how to move an existing application.

service "app" {
  nodes = ["a", "b"]

  vip "10.0.0.69/24" {}

  volume "project" {
    path = "/srv/app"
  }

  process "compose" {
    dir               = "/srv/app"
    runtime_directory = "/run/app-docker"
    env               = { DOCKER_HOST = "unix:///run/app-docker/docker.sock", COMPOSE_HTTP_TIMEOUT = "600" }
    start = [
      "/usr/bin/unshare", "--cgroup", "--mount", "--propagation=slave", "/bin/sh", "-ec", "eval \"$@\"", "compose",

      # Docker sees the service's cgroup as the root, so it creates every container where hanode can fence it.
      "umount -l /sys/fs/cgroup; mount -t cgroup2 cgroup2 /sys/fs/cgroup;",
      "mkdir -p /sys/fs/cgroup/daemons; echo $$ >/sys/fs/cgroup/daemons/cgroup.procs;",

      # Unpacked images stay on the node. A drill keeps them in memory, and removes its stand-ins for Docker's bridges.
      "root=/var/lib/app-docker; memory='/run/docker /run/containerd';",
      "if [ -d /run/hanode-sandbox ]; then memory=\"$memory $root\";",
      "  ls /sys/class/net | grep -xE 'docker0|br-[0-9a-f]{12}' | xargs -rn1 ip link delete; fi;",
      "for dir in $memory; do mount -t tmpfs -o X-mount.mkdir,mode=711 tmpfs $dir; done;",
      "mount --bind -o X-mount.mkdir docker-volumes $root/volumes;",

      "containerd --log-level=warn --address=/run/containerd/app.sock --root=$root/containerd &",
      "until [ -S /run/containerd/app.sock ]; do kill -0 $!; sleep 0.05; done;",
      "dockerd --log-level=warn --host=$DOCKER_HOST --containerd=/run/containerd/app.sock --exec-opt=native.cgroupdriver=cgroupfs",
      "  --data-root=$root --pidfile=/run/docker/pid --restart=false &",
      "until docker version >/dev/null 2>&1; do kill -0 $!; sleep 0.05; done;",

      # Load the images if the file or this node's images have changed since the last load.
      "versions() { stat -c '%s %y' docker-images.tar; docker images --format '{{.Repository}}:{{.Tag}} {{.ID}}' | sort; };",
      "versions | cmp -s - $root/loaded || { rm -f $root/loaded; docker load -i docker-images.tar; sync -f $root; versions >$root/loaded; };",

      # The containers and networks of this node's last run may be out of date.
      "docker ps -aq | xargs -r docker rm --force; docker network prune --force;",
      "exec docker-compose up --no-build --no-color",
    ]
    start_timeout = "10m"
    stop_timeout  = "2m" # longer than any stop_grace_period
  }

  check "db" {
    redis         = "127.0.0.1:6379"
    password_file = "/srv/app/redis.conf"
    timeout       = "5s"
  }

  rewind {}

  drill {}
}
