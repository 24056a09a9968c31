- name: Create the cluster
  hanode_member:
    role: node
    cluster: "{{ hanode_cluster }}"
    name: "{{ hanode_name }}"
    advertise: "{{ hanode_advertise }}"
    links: "{{ hanode_links }}"
    reached_at: "{{ hanode_reached_at }}"
    site: "{{ hanode_site }}"
    timeout: "{{ hanode_timeout }}"
  when: _hanode.action == 'init'
  any_errors_fatal: true

- name: Start the existing members
  ansible.builtin.systemd:
    name: "{{ _hanode.program }}"
    state: started
    enabled: true
  when: _hanode.action != 'join' and (not ansible_check_mode or _hanode.has_unit)

# In check mode, the daemons may not be running yet, so the cluster is only asked if it answers.
- name: Wait for a quorum
  hanode_status:
    timeout: "{{ hanode_timeout }}"
  delegate_to: "{{ _hanode.operator }}"
  run_once: true
  register: _hanode_status

- name: Join the cluster
  when: _hanode.action == 'join'
  vars:
    _hanode_listed: "{{ _hanode_status.members | selectattr('name', 'eq', hanode_name) | list }}"
    # A member reports its version when it first starts. One without a version has never voted or stored data.
    _hanode_has_run: "{{ _hanode_listed | selectattr('version') | list | length > 0 or _hanode_listed | selectattr('vote') | list | length > 0 }}"
  block:
    - name: Refuse to replace a member without permission
      ansible.builtin.fail:
        msg: >-
          The cluster has a member named {{ hanode_name }}, but {{ inventory_hostname }} does not have its state directory.
          If the machine was reinstalled, add {{ inventory_hostname }} to hanode_replace for one run. Otherwise, give it another hanode_name.
      when: _hanode_has_run | bool and inventory_hostname not in hanode_replace

    - name: Create a token
      ansible.builtin.command:
        argv: >-
          {{ ['/usr/bin/hanode', 'token', 'create', '--role', _hanode.role, '--reason', 'Ansible adds ' ~ hanode_name]
             + (['--replace', hanode_name] if _hanode_listed else []) }}
      delegate_to: "{{ _hanode.operator }}"
      register: _hanode_token
      failed_when: false
      no_log: true
      when: not ansible_check_mode

    - name: Report why no token was created
      ansible.builtin.fail:
        msg: "{{ _hanode.operator }} did not create a token: {{ _hanode_token.stderr | default(_hanode_token.msg) }}"
      when: not ansible_check_mode and _hanode_token.rc | default(1) != 0

    - name: Join with the token
      hanode_member:
        role: "{{ _hanode.role }}"
        token: "{{ _hanode_token.stdout | default('none in check mode') }}"
        name: "{{ hanode_name }}"
        advertise: "{{ hanode_advertise }}"
        links: "{{ hanode_links }}"
        reached_at: "{{ hanode_reached_at }}"
        site: "{{ hanode_site }}"
        timeout: "{{ hanode_timeout }}"
      throttle: 1

    - name: Start the new member
      ansible.builtin.systemd:
        name: "{{ _hanode.program }}"
        state: started
        enabled: true
      when: not ansible_check_mode

- name: Wait until the members are ready
  hanode_status:
    members: "{{ ansible_play_hosts | map('extract', hostvars, ['_hanode', 'name']) | list }}"
    timeout: "{{ hanode_timeout }}"
  delegate_to: "{{ _hanode.operator }}"
  run_once: true
  when: not ansible_check_mode
