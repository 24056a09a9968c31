# Package for a node. Built by `make packages` with nfpm.
name: hanode
arch: ${ARCH}
platform: linux
version: ${VERSION}
version_schema: none
section: admin
maintainer: The hanode authors
description: |
  high-availability cluster manager
  Fails over a service with its virtual IP, files and memory, and prevents
  split brain without power fencing.
license: Apache-2.0
rpm:
  buildhost: reproducible
# The binary is statically linked. Only the C library for replicated memory needs glibc, so glibc is recommended and not required.
overrides:
  deb:
    depends: [passwd]
    recommends: ["libc6 (>= ${GLIBC})", systemd, iproute2]
    suggests: [openssh-client, hanode-witness]
  rpm:
    depends: [shadow-utils]
    recommends: ["glibc >= ${GLIBC}", systemd, iproute]
    suggests: [openssh-clients]
contents:
  - src: ${STAGE}/usr/bin/hanode
    dst: /usr/bin/hanode
    expand: true
  - src: ${STAGE}/usr/lib/systemd/system/hanode.service
    dst: /usr/lib/systemd/system/hanode.service
    expand: true
  - src: ${STAGE}/usr/lib/systemd/system/hanode-web.service
    dst: /usr/lib/systemd/system/hanode-web.service
    expand: true
  - src: ${STAGE}/usr/share/man/man8/
    dst: /usr/share/man/man8/
    expand: true
    type: tree
  - src: ${STAGE}/usr/share/bash-completion/completions/hanode
    dst: /usr/share/bash-completion/completions/hanode
    expand: true
  - src: ${STAGE}/usr/share/hanode/
    dst: /usr/share/hanode/
    expand: true
    type: tree
  - src: ${STAGE}/usr/share/doc/hanode/
    dst: /usr/share/doc/hanode/
    expand: true
    type: tree
  - src: ${STAGE}/usr/include/hanode_memory.h
    dst: /usr/include/hanode_memory.h
    expand: true
  - src: ${STAGE}/usr/lib/libhanode_memory.a
    dst: /usr/lib/libhanode_memory.a
    expand: true
    packager: deb
  - src: ${STAGE}/usr/lib/libhanode_memory.a
    dst: /usr/lib64/libhanode_memory.a
    expand: true
    packager: rpm
  - {src: ../lib64/libhanode_memory.a, dst: /usr/lib/libhanode_memory.a, type: symlink, packager: rpm}
  - src: ${STAGE}/usr/lib/libhanode_memory.so.1.0
    dst: /usr/lib/libhanode_memory.so.1.0
    expand: true
    packager: deb
  - src: ${STAGE}/usr/lib/libhanode_memory.so.1.0
    dst: /usr/lib64/libhanode_memory.so.1.0
    expand: true
    packager: rpm
  - {src: ../lib64/libhanode_memory.so.1.0, dst: /usr/lib/libhanode_memory.so.1.0, type: symlink, packager: rpm}
  - {src: libhanode_memory.so.1.0, dst: /usr/lib64/libhanode_memory.so.1, type: symlink, packager: rpm}
  - {src: libhanode_memory.so.1, dst: /usr/lib64/libhanode_memory.so, type: symlink, packager: rpm}
  - src: libhanode_memory.so.1.0
    dst: /usr/lib/libhanode_memory.so.1
    type: symlink
  - src: libhanode_memory.so.1
    dst: /usr/lib/libhanode_memory.so
    type: symlink
  - src: ${STAGE}/usr/lib/pkgconfig/hanode_memory.pc
    dst: /usr/share/pkgconfig/hanode_memory.pc
    expand: true
  - src: ${STAGE}/usr/lib/python3/dist-packages/hanode_memory.py
    dst: /usr/lib/python3/dist-packages/hanode_memory.py
    expand: true
    packager: deb
  # Not a conffile: init and join may have written it already, which would make dpkg prompt.
  - src: ${STAGE}/etc/needrestart/conf.d/hanode.conf
    expand: true
    dst: /etc/needrestart/conf.d/hanode.conf
    file_info:
      mode: 0644
scripts:
  postinstall: hanode.postinstall
  preremove: hanode.preremove
