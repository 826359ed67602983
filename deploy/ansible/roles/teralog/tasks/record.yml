---
- name: Record the files in use
  ansible.builtin.shell:
    cmd: >-
      sha256sum /usr/bin/teralog "$PWD/teralog.conf" {{ teralog_unit_dir }}/disks.conf >started.sha256 &&
      sha256sum "$PWD/ca.crt" "$PWD/tls.crt" >loaded.sha256
    chdir: /etc/teralog
  changed_when: true

- name: Delete the password, which only the first start needs
  ansible.builtin.file:
    path: /etc/teralog/admin.password
    state: absent

- name: Record that the broker has run
  ansible.builtin.copy:
    content: ""
    dest: "{{ teralog_folder }}/started"
    mode: "0600"
  delegate_to: localhost
  become: false
