---
- name: Bring the files up to date
  ansible.builtin.import_tasks: files.yml

- name: Forget earlier failures  # noqa: command-instead-of-module
  ansible.builtin.command: systemctl reset-failed teralog
  changed_when: false
  failed_when: false

- name: Start the broker without waiting, since it needs the others
  ansible.builtin.systemd_service:
    name: teralog
    state: restarted
    enabled: true
    daemon_reload: true
    no_block: true

- name: Wait for the broker
  ansible.builtin.import_tasks: health.yml

- name: Record the start
  ansible.builtin.import_tasks: record.yml
