---
- name: Make a folder for the package
  ansible.builtin.file:
    path: /var/cache/teralog
    state: directory
    mode: "0755"

- name: Copy the package
  ansible.builtin.copy:
    src: "{{ teralog_package }}"
    dest: /var/cache/teralog/package
    mode: "0644"
  diff: false

- name: Read both versions  # noqa: command-instead-of-module
  ansible.builtin.command: "{{ item }}"
  loop: >-
    {{ ['rpm -qp /var/cache/teralog/package', 'rpm -q teralog'] if teralog_is_rpm else
       ['dpkg-deb -W --showformat "${Version} installed" /var/cache/teralog/package', 'dpkg-query -W -f "${Version} ${db:Status-Status}" teralog'] }}
  args:
    expand_argument_vars: false
  register: teralog_versions
  changed_when: false
  failed_when: false
  check_mode: false

- name: Install the package
  when: teralog_versions.results[0].stdout != teralog_versions.results[1].stdout or teralog_versions.results[1].rc != 0
  block:
    - name: Run the package manager
      ansible.builtin.command: "{{ 'rpm -U --oldpackage' if teralog_is_rpm else 'dpkg --force-confold -i' }} /var/cache/teralog/package"
      changed_when: true

    - name: Apply its kernel settings
      ansible.builtin.systemd_service:
        name: systemd-sysctl
        state: restarted
