# Installs vswitchctl on the inventory group 'hypervisors', and joins its hosts into one cluster.
# The page docs/how-to/use-the-api.md explains how to run this playbook.
- hosts: hypervisors
  become: true
  any_errors_fatal: true
  vars:
    all_hosts: "{{ groups.hypervisors | map('extract', hostvars) | list }}"
    members: "{{ all_hosts | selectattr('cluster_role', 'eq', 'member') | map(attribute='inventory_hostname') | list }}"
    # With --check, a new host does not get the package, and so cannot reply.
    no_reply: "{{ ({'role': 'standalone'} if ansible_check_mode and package.changed | default(false) else {}) | to_json }}"
  tasks:
    - name: Install the package
      tags: install
      block:
        - copy: {src: vswitchctl.deb, dest: /root/vswitchctl.deb}
          register: package
        - apt: {deb: /root/vswitchctl.deb, update_cache: true}
          when: not (ansible_check_mode and package.changed)
    - name: Read the role of each host
      command: vswitchctl cluster status --json
      register: status
      changed_when: false
      check_mode: false
      failed_when: "'role' not in status.stdout | default(no_reply, true) | from_json"
    - set_fact: {cluster_role: "{{ (status.stdout | default(no_reply, true) | from_json).role }}"}
    - name: Check that all hosts have replied
      assert: {that: "all_hosts | rejectattr('cluster_role', 'defined') | list == []"}
    - debug: {msg: This host would become a part of the cluster.}
      when: ansible_check_mode and cluster_role == 'standalone'
      changed_when: true
    - name: Create the cluster
      when: members == [] and inventory_hostname == groups.hypervisors[0]
      block:
        - assert:
            that:
              - create_cluster | default(false) | bool
              - all_hosts | rejectattr('cluster_role', 'eq', 'standalone') | list == []
            fail_msg: The inventory has no member. If no host belongs to a cluster yet, add -e create_cluster=true.
        - command: vswitchctl cluster init --address {{ ansible_host }}
          environment: {VSWITCHCTL_HOST: "{{ inventory_hostname }}"}
        - set_fact: {cluster_role: member}
    - name: Join the new hosts
      when: cluster_role == 'standalone' and not ansible_check_mode
      block:
        - command: vswitchctl cluster invite {{ inventory_hostname }} {{ '--eligible' if eligible | default(true) | bool else '' }}
          delegate_to: "{{ members[0] }}"
          register: invitation
          failed_when: false
          no_log: true   # The output is the token.
        - assert: {that: invitation.rc == 0, fail_msg: "{{ invitation.stderr }}"}
        - command: {cmd: "vswitchctl cluster join - --address {{ ansible_host }}", stdin: "{{ invitation.stdout }}"}
          register: joining
          failed_when: false
          no_log: true
        - assert: {that: joining.rc == 0, fail_msg: "{{ joining.stderr }}"}
    - name: Wait until all hosts are ready
      command: vswitchctl cluster status --wait
      changed_when: false
