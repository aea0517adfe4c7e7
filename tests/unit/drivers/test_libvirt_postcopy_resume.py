import re
import shlex
import subprocess

import pytest

from vswitchctl.drivers.libvirt.migration_job import resume_command
from vswitchctl.model.views.vms import MigrationRequest

pytestmark = pytest.mark.ci  # This test needs virsh.


def test_virsh_has_each_option_of_the_command_that_resumes_a_post_copy_migration():
    described = subprocess.run(
        ["virsh", "help", "migrate"], capture_output=True, text=True, timeout=20, check=True
    )
    options = set(re.findall(r"--[\w-]+", described.stdout))
    request = MigrationRequest(to="hv2", post_copy=True, tls=True, transfer="tcp://192.0.2.1")
    program, command, *arguments = shlex.split(resume_command("db", "qemu+tls://192.0.2.1/system", request))
    assert (program, command) == ("virsh", "migrate")
    assert {argument for argument in arguments if argument.startswith("--")} <= options
    assert arguments[-4:] == ["--migrateuri", "tcp://192.0.2.1", "db", "qemu+tls://192.0.2.1/system"]
