---
- name: Write the CA and the folders of a new cluster
  when: (teralog_dir ~ '/profiles.json') is not exists
  run_once: true
  delegate_to: localhost
  become: false
  block:
    - name: Check that the cluster is new
      ansible.builtin.assert:
        that:
          - teralog_brokers | map(attribute='node') | list == range(1, teralog_brokers | length + 1) | list
          - groups.teralog | difference(ansible_play_hosts) | length == 0
        fail_msg: A new cluster needs all its hosts, and their numbers must run from 1 on.
        quiet: true

    - name: Run cluster init
      ansible.builtin.command:
        argv: ["{{ teralog_command }}", cluster, init, --dir, "{{ teralog_dir }}", --days, "{{ teralog_certificate_days }}",
               --hosts, "{{ teralog_brokers | map(attribute='host') | join(',') }}"]
        creates: "{{ teralog_dir }}/profiles.json"
