# The cluster. These variables must have the same value on all hosts.
hanode_cluster: hanode
hanode_node_hosts: "{{ groups['hanode_nodes'] | default([]) }}"
hanode_witness_hosts: "{{ groups['hanode_witnesses'] | default([]) }}"
# Inventory hosts that were reinstalled, and may replace the lost member of the same name.
hanode_replace: []
# Seconds to wait for a quorum, a join or a spec.
hanode_timeout: 120

# The member. These variables apply when a host joins.
hanode_name: "{{ inventory_hostname_short | lower }}"
hanode_advertise: "{{ ansible_host | default('') }}"
hanode_links: []
hanode_reached_at: []
hanode_site: ""

# The program, as files on the control node. Without any of these, it must already be installed.
hanode_package: ""
hanode_witness_package: ""
hanode_binary: ""
hanode_witness_binary: "{{ hanode_binary }}"
# Packages that "make packages" builds are not signed.
hanode_allow_unsigned_rpm: false

# The text of the spec. If it is empty, the role leaves the cluster's spec unchanged.
hanode_spec: ""
hanode_spec_reason: applied by Ansible
hanode_allow_restart: false
hanode_remove_services: []
hanode_wait_for_services: []
hanode_wait_for: protected
