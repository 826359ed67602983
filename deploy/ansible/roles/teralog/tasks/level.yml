---
- name: Raise the feature level
  ansible.builtin.command:
    argv: "{{ [teralog_command, 'cluster', 'upgrade', '-o', 'json'] + (['--dry-run'] if ansible_check_mode else []) + teralog_login + [teralog_servers] }}"
  environment: "{{ teralog_environment }}"
  register: teralog_level
  changed_when: teralog_level.rc == 0 and (teralog_level.stdout | from_json)['from'] < (teralog_level.stdout | from_json).to
  check_mode: false
  run_once: true
  delegate_to: localhost
  become: false
