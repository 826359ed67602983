---
- name: Prepare a change of settings
  hosts: teralog
  gather_facts: false
  any_errors_fatal: true
  become: true
  tasks:
    - name: Inspect the hosts
      ansible.builtin.import_role:
        name: teralog.cluster.teralog
        tasks_from: inspect

- name: Apply the inventory
  ansible.builtin.import_playbook: apply.yml
