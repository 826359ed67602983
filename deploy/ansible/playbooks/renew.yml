---
- name: Renew certificates
  hosts: teralog
  gather_facts: false
  any_errors_fatal: true
  become: true
  tasks:
    - name: Inspect the hosts
      ansible.builtin.import_role:
        name: teralog.cluster.teralog
        tasks_from: inspect

    - name: Sign them anew
      ansible.builtin.import_role:
        name: teralog.cluster.teralog
        tasks_from: renew

- name: Apply the inventory
  ansible.builtin.import_playbook: apply.yml
