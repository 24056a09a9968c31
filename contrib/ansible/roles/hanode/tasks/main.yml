- name: Check the variables
  ansible.builtin.assert:
    quiet: true
    that:
      - ansible_play_batch | length == ansible_play_hosts | length
      - hanode_node_hosts | length > 0
      - (inventory_hostname in hanode_node_hosts) != (inventory_hostname in hanode_witness_hosts)
    fail_msg: >-
      The role needs at least one host in hanode_nodes, and each host of the play must be in either hanode_nodes or hanode_witnesses.
      It cannot run in a play with "serial".

# Members outside --limit are inspected too. Otherwise a new host could not know that the cluster exists.
# The task does not use run_once, which would end the play if one member is unreachable.
- name: Inspect all members
  hanode_info:
    role: "{{ 'witness' if item in hanode_witness_hosts else 'node' }}"
  delegate_to: "{{ item }}"
  loop: "{{ hanode_node_hosts + hanode_witness_hosts }}"
  when: inventory_hostname == ansible_play_hosts[0]
  ignore_unreachable: true
  failed_when: false
  register: _hanode_inspected

- name: Decide what each host needs
  ansible.builtin.set_fact:
    _hanode: "{{ hostvars[ansible_play_hosts[0]]._hanode_inspected.results | hanode_plan(inventory_hostname, hanode_name, hanode_cluster, ansible_play_hosts) }}"

- name: Stop if the hosts do not match the inventory
  ansible.builtin.fail:
    msg: "{{ _hanode.problem }}"
  when: _hanode.problem | length > 0

- name: Install the program
  ansible.builtin.import_tasks: install.yml

- name: Form the cluster
  ansible.builtin.import_tasks: members.yml

- name: Apply the spec
  ansible.builtin.import_tasks: spec.yml
