global { usage-count no; }
common {
  net {
    protocol C;
    shared-secret "SECRET-of-drbd";
    after-sb-1pri discard-secondary;
  }
  handlers { split-brain "/usr/lib/drbd/notify-split-brain.sh root"; }
}
resource pages {
  device minor 1;
  disk /dev/sdb1;
  meta-disk internal;
  on web1 { address 192.0.2.1:7789; }
  on web2 { address ipv6 [2001:db8::2]:7789; }
}
resource forgotten {
  device /dev/drbd2;
}
