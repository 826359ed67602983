---
- name: List the brokers
  ansible.builtin.command:
    argv: "{{ [teralog_command, 'node', 'ls', '-o', 'json'] + teralog_login + [teralog_servers] }}"
  environment: "{{ teralog_environment }}"
  register: teralog_listed
  delegate_to: localhost
  become: false
  changed_when: false
  check_mode: false

- name: Find this one
  ansible.builtin.set_fact:
    teralog_member: "{{ teralog_listed.stdout | from_json | selectattr('node', 'eq', teralog_node | int) | list }}"
