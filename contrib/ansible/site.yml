# Installs a hanode cluster on the groups hanode_nodes and hanode_witnesses. See docs/guides/ansible.md.
- name: Install the hanode cluster
  hosts: hanode_nodes:hanode_witnesses
  become: true
  gather_facts: false
  roles:
    - hanode
