---
# Changes nothing. It stops the run if a host is not what the inventory says.
- name: Check the numbers of the brokers
  ansible.builtin.assert:
    that: teralog_brokers | map(attribute='node') | unique | length == teralog_brokers | length
    fail_msg: Two hosts have the same teralog_node.
    quiet: true

- name: Look at the broker's folder
  ansible.builtin.stat:
    path: "{{ teralog_folder }}/{{ item }}"
  loop: [tls.key, started]
  register: teralog_local
  delegate_to: localhost
  become: false
  no_log: true

- name: Look at the host's key
  ansible.builtin.stat:
    path: /etc/teralog/tls.key
  register: teralog_key
  no_log: true

- name: Ask whether the broker runs  # noqa: command-instead-of-module
  ansible.builtin.command: systemctl is-active teralog
  register: teralog_active
  changed_when: false
  failed_when: false
  check_mode: false

- name: Note the findings
  ansible.builtin.set_fact:
    teralog_has_folder: "{{ teralog_local.results[0].stat.exists }}"
    teralog_has_started: "{{ teralog_local.results[1].stat.exists }}"
    teralog_has_key: "{{ teralog_key.stat.exists }}"
    teralog_keys_match: "{{ teralog_key.stat.checksum | default('') == teralog_local.results[0].stat.checksum | default('') }}"

- name: Refuse a host that belongs to another broker or cluster
  ansible.builtin.assert:
    that: teralog_keys_match or not teralog_has_key
    fail_msg: >-
      /etc/teralog/tls.key is not the one in {{ teralog_folder }}. Check teralog_dir and teralog_node,
      or take the host out of the inventory if its broker was removed.
    quiet: true

- name: Refuse a host that has been emptied
  ansible.builtin.assert:
    that: teralog_has_key or not teralog_has_started or teralog_replaces | default('') == inventory_hostname
    fail_msg: Broker {{ teralog_node }} has run before, but not on this machine. Use the playbook replace.
    quiet: true

- name: Refuse a new host
  ansible.builtin.assert:
    that: teralog_has_folder or teralog_adds | default(false)
    fail_msg: "{{ teralog_folder }} does not exist. Use the playbook install or add."
    quiet: true

- name: Group the hosts
  ansible.builtin.group_by:
    key: "teralog_{{ 'running' if teralog_active.rc == 0 else 'stopped' }}"
  changed_when: false
