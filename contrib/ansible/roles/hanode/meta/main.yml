galaxy_info:
  role_name: hanode
  author: The hanode project
  description: Installs a hanode cluster and applies its spec
  min_ansible_version: "2.14"
dependencies: []
