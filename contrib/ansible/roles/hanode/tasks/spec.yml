- name: Apply the spec
  hanode_spec:
    content: "{{ hanode_spec }}"
    reason: "{{ hanode_spec_reason }}"
    remove: "{{ hanode_remove_services }}"
    allow_restart: "{{ hanode_allow_restart }}"
    members_pending: "{{ ansible_check_mode and ansible_play_hosts | map('extract', hostvars, ['_hanode', 'action']) | reject('eq', 'none') | list | length > 0 }}"
    timeout: "{{ hanode_timeout }}"
  delegate_to: "{{ _hanode.operator }}"
  run_once: true
  when: hanode_spec | length > 0

- name: Wait for the services
  ansible.builtin.command:
    argv: [/usr/bin/hanode, wait, --for, "{{ hanode_wait_for }}", --timeout, "{{ hanode_timeout }}s", --, "{{ item }}"]
  loop: "{{ hanode_wait_for_services }}"
  delegate_to: "{{ _hanode.operator }}"
  run_once: true
  changed_when: false
