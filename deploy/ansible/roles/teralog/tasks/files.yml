---
- name: Install the package on a new host, or in an upgrade
  ansible.builtin.include_tasks: package.yml
  when: not teralog_has_key or teralog_upgrades | default(false)

- name: End a dry run on a new host, which lacks the user for the next steps
  ansible.builtin.meta: end_host
  when: ansible_check_mode and not teralog_has_key

- name: Make the data directories
  ansible.builtin.file:
    path: "{{ item }}"
    state: directory
    owner: teralog
    group: teralog
    mode: "0700"
  loop: "{{ teralog_data_dirs + ([teralog_settings['metadata-dir']] if 'metadata-dir' in teralog_settings else []) }}"

- name: Copy the certificates and the key
  ansible.builtin.copy:
    src: "{{ teralog_folder }}/{{ item }}"
    dest: /etc/teralog/{{ item }}
    owner: teralog
    group: teralog
    mode: "0600"
  loop: "{{ ['ca.crt', 'tls.crt', 'tls.key'] + ([] if teralog_has_started or (teralog_folder ~ '/admin.password') is not exists else ['admin.password']) }}"
  register: teralog_certificates
  diff: false
  no_log: true

- name: Write the configuration
  ansible.builtin.template:
    src: teralog.conf.j2
    dest: /etc/teralog/teralog.conf
    owner: root
    group: teralog
    mode: "0640"
    validate: /usr/bin/teralog config check %s
  register: teralog_configuration

- name: Make a folder for the unit's changes
  ansible.builtin.file:
    path: "{{ teralog_unit_dir }}"
    state: directory
    mode: "0755"

- name: Let the unit write to the data directories
  ansible.builtin.template:
    src: disks.conf.j2
    dest: "{{ teralog_unit_dir }}/disks.conf"
    mode: "0644"
  register: teralog_unit

# Handlers would be lost with an interrupted run. So the host keeps the checksums with which its broker last became healthy.
- name: Compare the files with those in use
  ansible.builtin.command: sha256sum --check --status /etc/teralog/{{ item }}.sha256
  loop: [started, loaded]
  register: teralog_in_use
  changed_when: false
  failed_when: false
  check_mode: false
