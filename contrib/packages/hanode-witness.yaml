# Package for a witness. Built by `make packages` with nfpm.
name: hanode-witness
arch: ${ARCH}
platform: linux
version: ${VERSION}
version_schema: none
section: admin
maintainer: The hanode authors
description: |
  quorum witness for hanode high-availability clusters
  A witness provides a tie-breaking vote and stores no service data.
  One witness can serve any number of clusters.
license: Apache-2.0
rpm:
  buildhost: reproducible
overrides:
  deb:
    depends: [passwd]
    recommends: [systemd, iproute2]
  rpm:
    depends: [shadow-utils]
    recommends: [systemd, iproute]
contents:
  - src: ${STAGE}/usr/bin/hanode-witness
    dst: /usr/bin/hanode-witness
    expand: true
  - src: ${STAGE}/usr/lib/systemd/system/hanode-witness.service
    dst: /usr/lib/systemd/system/hanode-witness.service
    expand: true
  - src: ${STAGE}/witness-man/
    dst: /usr/share/man/man8/
    expand: true
    type: tree
  - src: ${STAGE}/witness-doc/copyright
    dst: /usr/share/doc/hanode-witness/copyright
    expand: true
  # Not a conffile: init and join may have written it already, which would make dpkg prompt.
  - src: ${STAGE}/etc/needrestart/conf.d/hanode.conf
    expand: true
    dst: /etc/needrestart/conf.d/hanode-witness.conf
    file_info:
      mode: 0644
scripts:
  postinstall: hanode-witness.postinstall
  preremove: hanode-witness.preremove
