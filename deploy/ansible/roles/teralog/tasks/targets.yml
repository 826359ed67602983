---
- name: Write Prometheus's targets
  ansible.builtin.template:
    src: targets.json.j2
    dest: "{{ teralog_targets_file }}"
    mode: "0644"
  run_once: true
  delegate_to: localhost
  become: false
