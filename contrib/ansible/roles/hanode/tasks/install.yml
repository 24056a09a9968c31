# Nothing here restarts a daemon, because a restart moves the node's services. See docs/guides/upgrade.md.
- name: Install from the configured source
  vars:
    _hanode_package: "{{ hanode_witness_package if _hanode.role == 'witness' else hanode_package }}"
    _hanode_binary: "{{ hanode_witness_binary if _hanode.role == 'witness' else hanode_binary }}"
    _hanode_uploaded: "/var/cache/hanode/{{ _hanode_package | basename }}"
  block:
    - name: Require a program
      ansible.builtin.fail:
        msg: >-
          {{ _hanode.program }} is not installed on {{ inventory_hostname }}.
          Set {{ 'hanode_witness_package' if _hanode.role == 'witness' else 'hanode_package' }} or hanode_binary, or install it before this role.
      when: not (_hanode_package or _hanode_binary or _hanode.installed)

    - name: Install the package
      when: _hanode_package | length > 0
      block:
        - name: Create the directory for the package
          ansible.builtin.file:
            path: /var/cache/hanode
            state: directory
            mode: "0755"

        - name: Upload the package
          ansible.builtin.copy:
            src: "{{ _hanode_package }}"
            dest: "{{ _hanode_uploaded }}"
            mode: "0644"
          register: _hanode_upload

        - name: Install the deb package
          ansible.builtin.apt:
            deb: "{{ _hanode_uploaded }}"
          when: not _hanode_package.endswith('.rpm') and not (ansible_check_mode and _hanode_upload is changed)

        - name: Install the rpm package
          ansible.builtin.dnf:
            name: "{{ _hanode_uploaded }}"
            disable_gpg_check: "{{ hanode_allow_unsigned_rpm }}"
          when: _hanode_package.endswith('.rpm') and not (ansible_check_mode and _hanode_upload is changed)

    - name: Install without a package
      when: _hanode_package | length == 0
      block:
        - name: Install the binary
          ansible.builtin.copy:
            src: "{{ _hanode_binary }}"
            dest: /usr/bin/{{ _hanode.program }}
            owner: root
            group: root
            mode: "0755"
          diff: false
          when: _hanode_binary | length > 0

        - name: Install the systemd unit
          ansible.builtin.copy:
            src: "{{ _hanode.program }}.service"
            dest: /etc/systemd/system/
            mode: "0644"
          when: not _hanode.has_unit

        - name: Keep needrestart from restarting the daemon
          when: not _hanode.has_needrestart_rule
          block:
            - name: Create the directory of needrestart
              ansible.builtin.file:
                path: /etc/needrestart/conf.d
                state: directory
                mode: "0755"

            - name: Install the needrestart rule
              ansible.builtin.copy:
                src: needrestart.conf
                dest: /etc/needrestart/conf.d/{{ _hanode.program }}.conf
                mode: "0644"
