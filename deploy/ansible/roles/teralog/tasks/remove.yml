---
- name: Ask the cluster about the broker
  ansible.builtin.import_tasks: member.yml

- name: Move its replicas away, and remove it from the cluster
  ansible.builtin.command:
    argv: >-
      {{ [teralog_command, 'node', 'decommission', teralog_node | string, '--yes', '--dry-run' if ansible_check_mode else '--wait'] +
         teralog_login + [teralog_servers] }}
  environment: "{{ teralog_environment }}"
  when: teralog_member | length > 0
  delegate_to: localhost
  become: false
  changed_when: true
  check_mode: false

- name: Turn its service off, unless the machine is gone
  ansible.builtin.systemd_service:
    name: teralog
    state: stopped
    enabled: false
  ignore_unreachable: true

- name: Set its folder aside, so that no playbook starts it again
  ansible.builtin.command:
    argv: [mv, "{{ teralog_folder }}", "{{ teralog_dir }}/removed-node{{ teralog_node }}-{{ now(utc=true, fmt='%Y%m%dT%H%M%S') }}"]
    removes: "{{ teralog_folder }}"
  delegate_to: localhost
  become: false
