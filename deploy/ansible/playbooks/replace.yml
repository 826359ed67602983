---
- name: Prepare the replacement of a lost machine
  hosts: teralog
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars:
    teralog_replaces: "{{ teralog_target }}"
  tasks:
    - name: Inspect the hosts
      ansible.builtin.import_role:
        name: teralog.cluster.teralog
        tasks_from: inspect

    - name: Check that its broker is down
      ansible.builtin.import_role:
        name: teralog.cluster.teralog
        tasks_from: lost
      when: inventory_hostname == teralog_target

- name: Apply the inventory
  ansible.builtin.import_playbook: apply.yml
