---
- name: List the certificates
  ansible.builtin.command:
    argv: ["{{ teralog_command }}", cert, ls, --dir, "{{ teralog_dir }}", -o, json]
  register: teralog_listed
  delegate_to: localhost
  become: false
  changed_when: false
  check_mode: false

- name: Renew the broker's if it expires soon
  ansible.builtin.command:
    argv: ["{{ teralog_command }}", cert, renew, --dir, "{{ teralog_dir }}", --days, "{{ teralog_certificate_days }}", "node{{ teralog_node }}"]
  vars:
    teralog_expires: "{{ (teralog_listed.stdout | from_json | selectattr('folder', 'eq', 'node' ~ teralog_node) | first).expires }}"
  when: (teralog_expires[:10] | to_datetime('%Y-%m-%d') - now()).days < teralog_renew_days | int
  delegate_to: localhost
  become: false
  changed_when: true
