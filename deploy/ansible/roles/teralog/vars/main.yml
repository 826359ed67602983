---
teralog_folder: "{{ teralog_dir }}/node{{ teralog_node }}"
teralog_brokers: >-
  {%- set all = [] -%}
  {%- for name in groups.teralog -%}
    {%- set v = hostvars[name] -%}
    {%- set host = v.teralog_host | default(name) -%}
    {%- set _ = all.append({'node': v.teralog_node | int, 'host': host, 'rack': v.teralog_rack | default(''),
        'prefix': ('[' ~ host ~ ']' if ':' in host else host) ~ ':'}) -%}
  {%- endfor -%}
  {{ all | sort(attribute='node') }}
teralog_servers: "{{ teralog_brokers | map(attribute='prefix') | product(['7443']) | map('join') | join(',') }}"
teralog_server: "{{ (teralog_brokers | selectattr('node', 'eq', teralog_node | int) | first).prefix }}7443"
teralog_login: [--profile, admin, --servers]
teralog_environment:
  TERALOG_CLIENT_PROFILES: "{{ teralog_dir }}/profiles.json"
teralog_is_rpm: "{{ teralog_package | default('') is search('\\.rpm$') }}"
teralog_unit_dir: /etc/systemd/system/teralog.service.d
