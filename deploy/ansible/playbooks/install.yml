---
- name: Prepare a new cluster
  hosts: teralog
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars:
    teralog_adds: true
  tasks:
    - name: Inspect the hosts
      ansible.builtin.import_role:
        name: teralog.cluster.teralog
        tasks_from: inspect

    - name: Write the cluster's directory
      ansible.builtin.import_role:
        name: teralog.cluster.teralog
        tasks_from: found

- name: Apply the inventory
  ansible.builtin.import_playbook: apply.yml
