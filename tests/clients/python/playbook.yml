# Ansible's collection community.hashi_vault, as playbooks use it: modules, lookups, a login of its own. Where the server is
# and by which token it is asked comes with the call, under the names at which lookups find it.
- hosts: localhost
  connection: local
  gather_facts: false
  module_defaults:
    group/community.hashi_vault.vault:
      url: "{{ ansible_hashi_vault_url }}"
      token: "{{ ansible_hashi_vault_token }}"
  tasks:
    - community.hashi_vault.vault_kv2_write:
        path: play/app
        data: { user: ann, port: 1 }
      register: written
    - community.hashi_vault.vault_kv2_get:
        path: play/app
      register: read
    - community.hashi_vault.vault_write:
        path: sys/auth/people
        data: { type: userpass }
    - community.hashi_vault.vault_write:
        path: auth/people/users/ann
        data: { password: right, token_policies: team }
    - community.hashi_vault.vault_login:
        auth_method: userpass
        mount_point: people
        username: ann
        password: right
      register: login
    - community.hashi_vault.vault_token_create:
        policies: [team]
        ttl: 1h
      register: made
    - community.hashi_vault.vault_database_connection_configure:
        connection_name: play
        plugin_name: postgresql-database-plugin
        allowed_roles: [play]
        connection_url: >-
          postgresql://{% raw %}{{username}}:{{password}}{% endraw %}@127.0.0.1:{{ database_port }}/postgres?sslmode=disable
        connection_username: postgres
        connection_password: super
    - community.hashi_vault.vault_database_role_create:
        role_name: play
        connection_name: play
        creation_statements:
          - CREATE ROLE "{% raw %}{{name}}{% endraw %}" LOGIN PASSWORD '{% raw %}{{password}}{% endraw %}'
        default_ttl: 3600
        max_ttl: 7200
    - ansible.builtin.assert:
        that:
          - written is changed
          - read.secret.user == 'ann' and read.secret.port == 1
          - login.login.auth.policies == ['default', 'team']
          - made.login.auth.lease_duration == 3600
          - lookup('community.hashi_vault.vault_kv2_get', 'play/app').secret.user == 'ann'
          - lookup('community.hashi_vault.hashi_vault', 'secret/data/play/app:user') == 'ann'
          - lookup('community.hashi_vault.vault_list', 'secret/metadata/play').data['keys'] == ['app']
          - lookup('community.hashi_vault.vault_read', 'database/roles/play').data.db_name == 'play'
          - lookup('community.hashi_vault.vault_read', 'database/creds/play').lease_duration == 3600
    - community.hashi_vault.vault_kv2_delete:
        path: play/app
    - community.hashi_vault.vault_kv2_get:
        path: play/app
      register: gone
      failed_when: "'Invalid or missing path' not in gone.msg"
