---
# The second half of the other playbooks, which inspect and group the hosts first.
- name: Start the brokers that do not run, all at once
  hosts: teralog:&teralog_stopped
  gather_facts: false
  any_errors_fatal: true
  become: true
  tasks:
    - name: Start
      ansible.builtin.import_role:
        name: teralog.cluster.teralog
        tasks_from: start

- name: Update the others, one at a time
  hosts: teralog:&teralog_running
  gather_facts: false
  any_errors_fatal: true
  become: true
  serial: 1
  tasks:
    - name: Update
      ansible.builtin.import_role:
        name: teralog.cluster.teralog
        tasks_from: roll
