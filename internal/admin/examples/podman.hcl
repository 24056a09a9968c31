# A web server in a podman container, with replicated files.
#
# [each node] Install podman and pull the image:
#     apt install -y podman crun catatonit
#     podman pull docker.io/library/busybox:1.37
# [first node] Create a page and move it into a volume:
#     mkdir -p /srv/site && echo hello > /srv/site/index.html
#     hanode volume adopt site/files --from /srv/site
#
# Keep podman's options when you use another image. docs/guides/containers.md explains them.

service "site" {
  nodes = ["a", "b"]

  vip "10.0.0.60/24" {}

  volume "files" {
    path = "/srv/site"
  }

  process "container" {
    start = [
      "/usr/bin/podman", "run", "--name=site", "--replace", "--rm", "--init", "--pull=never", "--log-driver=none",
      "--cgroups=disabled", # keeps the container in the service's cgroup, where hanode can fence it
      "--network=host",
      "--volume=/srv/site:/www",
      "docker.io/library/busybox:1.37", "httpd", "-f", "-p", "8081", "-h", "/www",
    ]
  }

  hook "remove" { # after fencing, podman would still list the container as running
    at      = "after-stop"
    exec    = ["/usr/bin/podman", "rm", "--force", "--ignore", "--time=0", "site"]
    timeout = "30s"
  }

  check "page" {
    http = "http://127.0.0.1:8081/"
  }

  check "image" { # a standby without the image is not ready
    exec    = ["/usr/bin/podman", "image", "inspect", "--format={{.Id}}", "docker.io/library/busybox:1.37"]
    from    = ["standby"]
    every   = "10s"
    timeout = "10s"
  }
}
