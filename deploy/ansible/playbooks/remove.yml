---
- name: Remove a broker
  hosts: "teralog:&{{ teralog_target | default('teralog_target_is_not_set') }}"
  gather_facts: false
  any_errors_fatal: true
  become: true
  serial: 1
  tasks:
    - name: Remove
      ansible.builtin.import_role:
        name: teralog.cluster.teralog
        tasks_from: remove
