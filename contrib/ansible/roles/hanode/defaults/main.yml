# The cluster. These variables must have the same value on all hosts.

# The name of the cluster.
hanode_cluster: hanode
# Inventory hosts of the nodes and witnesses. Set them to keep several clusters in one inventory, with one play each.
hanode_node_hosts: "{{ groups['hanode_nodes'] | default([]) }}"
hanode_witness_hosts: "{{ groups['hanode_witnesses'] | default([]) }}"
# Inventory hosts that were reinstalled, and may replace the lost member of the same name.
hanode_replace: []
# Seconds to wait for a quorum, a join or a spec.
hanode_timeout: 120

# The member. These variables apply only when a host joins. To change an address later, see docs/guides/members.md.

# The member's name.
hanode_name: "{{ inventory_hostname_short | lower }}"
# The IP address at which the other members reach this one.
hanode_advertise: "{{ ansible_host | default('') }}"
# The options --link, --reached-at and --site of "hanode join". See docs/guides/networks.md.
hanode_links: []
hanode_reached_at: []
hanode_site: ""

# The program, as files on the control node. Without any of these, it must already be installed.

# A deb or rpm file from "make packages", for a node and for a witness.
hanode_package: ""
hanode_witness_package: ""
# The program bin/hanode. It is used if no package is set.
hanode_binary: ""
# A witness can use the smaller program bin/witness.
hanode_witness_binary: "{{ hanode_binary }}"
# Skips the signature check of an rpm. Packages that "make packages" builds are not signed.
hanode_allow_unsigned_rpm: false

# The spec. These variables must have the same value on all hosts.

# The text of the spec, from lookup('file', ...) or lookup('template', ...). If it is empty, the role leaves the cluster's spec unchanged.
hanode_spec: ""
# The reason that "hanode spec log" shows.
hanode_spec_reason: applied by Ansible
# Allows a change that restarts a running service.
hanode_allow_restart: false
# Services that the new spec may delete.
hanode_remove_services: []
# Services to wait for at the end, and the state to wait for, as in "hanode wait --for".
hanode_wait_for_services: []
hanode_wait_for: protected
