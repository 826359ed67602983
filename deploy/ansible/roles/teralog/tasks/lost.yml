---
- name: Ask the cluster about the broker
  ansible.builtin.import_tasks: member.yml

- name: Refuse to start a second broker with this number
  ansible.builtin.assert:
    that: teralog_member and (teralog_has_key or not teralog_member[0].up)
    fail_msg: Broker {{ teralog_node }} is still up, or is no member. Make sure that its old machine cannot come back.
    quiet: true
