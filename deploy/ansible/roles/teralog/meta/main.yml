---
galaxy_info:
  author: The Teralog project
  description: The steps of this collection's playbooks
  license: Apache-2.0
  min_ansible_version: "2.17"
