---
- name: Bring the files up to date
  ansible.builtin.import_tasks: files.yml

- name: Make the broker use them
  vars:
    teralog_restarts: "{{ teralog_in_use.results[0].rc != 0 or teralog_configuration is changed or teralog_unit is changed }}"
  when: teralog_restarts or teralog_in_use.results[1].rc != 0 or teralog_certificates is changed or not teralog_has_started
  block:
    - name: Restart no broker beside another fault
      ansible.builtin.import_tasks: health.yml
      when: teralog_restarts

    - name: Forget earlier starts, which count towards the unit's limit  # noqa: command-instead-of-module
      ansible.builtin.command: systemctl reset-failed teralog
      changed_when: false

    # The stop is waited for, so that the next check cannot reach the old process.
    - name: Stop the broker
      ansible.builtin.systemd_service:
        name: teralog
        state: stopped
      when: teralog_restarts

    - name: Start it again, or reload its certificates
      ansible.builtin.systemd_service:
        name: teralog
        state: "{{ 'started' if teralog_restarts else 'reloaded' }}"
        enabled: true
        daemon_reload: true
        no_block: "{{ teralog_restarts }}"

    - name: Wait for the broker
      ansible.builtin.import_tasks: health.yml

    - name: Record the restart
      ansible.builtin.import_tasks: record.yml
