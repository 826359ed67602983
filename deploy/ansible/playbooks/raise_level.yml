---
- name: Raise the feature level, which cannot be undone
  hosts: teralog
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Raise
      ansible.builtin.import_role:
        name: teralog.cluster.teralog
        tasks_from: level
