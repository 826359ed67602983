---
- name: Wait until the cluster is healthy
  ansible.builtin.command:
    argv: "{{ [teralog_command, 'cluster', 'health', '--exit-when-healthy', '--deadline', teralog_deadline] + teralog_login + [teralog_server] }}"
  environment: "{{ teralog_environment }}"
  delegate_to: localhost
  become: false
  changed_when: false
