---
- name: Write the folder of a new broker
  ansible.builtin.command:
    argv: ["{{ teralog_command }}", node, init, --dir, "{{ teralog_dir }}", --days, "{{ teralog_certificate_days }}",
           --node, "{{ teralog_node }}", --host, "{{ teralog_host }}"]
    creates: "{{ teralog_folder }}/tls.crt"
  delegate_to: localhost
  become: false
  throttle: 1
