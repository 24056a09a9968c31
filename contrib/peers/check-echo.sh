#!/bin/bash
# keepalived's health check of the local echo server.
exec 3<>/dev/tcp/127.0.0.1/8080 || exit 1
echo hello >&3
read -t 1 -r reply <&3
