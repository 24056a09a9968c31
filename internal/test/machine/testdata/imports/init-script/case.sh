# A daemon that has only an init script, listens on the address, and finds its files through a link and a bind mount. It needs a route and a cloned mount.
arguments=config.crm
prepare() {
  cat > /etc/init.d/shopd <<'END'
#!/bin/sh
case $1 in
start) start-stop-daemon --start --exec /bin/busybox -- httpd -p 10.77.0.51:80 -h /var/shop ;;
stop) start-stop-daemon --stop --oknodo --exec /bin/busybox ;;
esac
END
  chmod 755 /etc/init.d/shopd; mkdir -p /var/cache/shop
  mkdir -p /srv/shop/pages; echo hidden > /srv/shop/pages/old # from before DRBD
  systemctl daemon-reload
}
fill() {
  mkdir -p /dev/drbd0/pages/cgi-bin; cd /dev/drbd0/pages; echo initial > 0
  printf '#!/bin/sh\necho $QUERY_STRING > ../$QUERY_STRING && printf "\\r\\nwritten"\n' > cgi-bin/put
  printf '#!/bin/sh\nip route | grep -q "^198.51.100.0/24 via" && grep -q " /var/cache/shop " /proc/mounts && printf "\\r\\nready"\n' > cgi-bin/ready
  chmod 755 cgi-bin/*
}
put() { [ "$(curl -fsm 5 http://10.77.0.51/cgi-bin/ready)" = ready ]; [ "$(curl -fsm 5 "http://10.77.0.51/cgi-bin/put?$1")" = written ]; }
get() { if curl -fsm 5 http://10.77.0.51/old; then exit 1; fi; [ "$(curl -fsm 5 http://10.77.0.51/0)" = initial ]; [ "$(curl -fsm 5 http://10.77.0.51/$1)" = $1 ]; }
