"""The entrypoint's handling of commands, configuration, users and signals."""

import json
import os

from harness import IMAGE, CommandError, ContainerTest, api, logs, run, shell, wait_for

CONFIG = json.dumps(
    {
        "backend": {"file": {"path": "/vault/data"}},
        "listener": [{"tcp": {"address": "0.0.0.0:8200", "tls_disable": 1}}],
        "disable_mlock": True,
    }
)
LOCAL_CONFIG = f"--env=VAULT_LOCAL_CONFIG={CONFIG}"


def run_once(*arguments):
    return run("podman", "run", "--rm", *arguments)


class Commands(ContainerTest):
    def test_subcommands_and_flags_run_tenure(self):
        for command in (["version"], ["-version"], ["vault", "version"], ["tenure", "version"]):
            with self.subTest(command):
                self.assertIn("tenure", run_once(IMAGE, *command).lower())

    def test_other_commands_keep_their_user_and_arguments(self):
        self.assertEqual(run_once(IMAGE, "sh", "-c", 'echo "$(id -u) $PWD $1"', "", "a  *"), "0 / a  *")

    def test_exit_status_is_preserved(self):
        with self.assertRaisesRegex(CommandError, "exited with 7"):
            run_once(IMAGE, "sh", "-c", "exit 7")

    def test_server_is_unprivileged(self):
        container = self.start_server("--cap-add=IPC_LOCK", IMAGE)
        status = shell(container, "cat /proc/$(pidof vault)/status")

        self.assertRegex(status, r"Uid:(\t100){4}\n")
        self.assertRegex(status, r"Gid:(\t1000){4}\n")
        self.assertRegex(status, r"Groups:\s*\n")
        self.assertRegex(status, r"CapEff:\t0+\n")

    def test_stop_shuts_the_server_down(self):
        container = self.start_server(LOCAL_CONFIG, IMAGE, "server")

        run("podman", "stop", container)
        self.assertEqual(run("podman", "wait", container), "0")

    def test_orphans_are_reaped(self):
        container = self.start_server(IMAGE)

        orphan = shell(container, "sleep 600 >/dev/null 2>&1 & echo $!")
        shell(container, f"kill {orphan}")
        wait_for("the orphan to be reaped", lambda: orphan not in shell(container, "ls /proc").split())


class Configuration(ContainerTest):
    def read_only_config(self, name="vault.json"):
        directory = self.directory()
        (directory / name).write_text(CONFIG)
        return f"--volume={directory}:/vault/config:ro"

    def test_local_config(self):
        container = self.start_server(LOCAL_CONFIG, IMAGE, "server")

        self.assertEqual(shell(container, "cat /vault/config/local.json"), CONFIG)

    def test_dev_variables_do_not_start_a_dev_server(self):
        self.start_server(LOCAL_CONFIG, "--env=VAULT_DEV_ROOT_TOKEN_ID=chosen", IMAGE, "server")

        self.assertFalse(api("sys/seal-status")["initialized"])

    def test_local_config_with_a_read_only_directory(self):
        self.start_server(LOCAL_CONFIG, f"--volume={self.directory()}:/vault/config:ro", IMAGE, "server")

    def test_stale_read_only_local_config_is_an_error(self):
        changed = LOCAL_CONFIG.replace("8200", "8300")

        with self.assertRaisesRegex(CommandError, "local.json differs from VAULT_LOCAL_CONFIG"):
            run_once("--timeout=30", changed, self.read_only_config("local.json"), IMAGE, "server")

    def test_equal_read_only_local_config_is_loaded_once(self):
        container = self.start_server(f"{LOCAL_CONFIG}\n", self.read_only_config("local.json"), IMAGE, "server")

        command = shell(container, "xargs -0 </proc/$(pidof vault)/cmdline")
        self.assertEqual(command, "vault server -config=/vault/config")

    def test_local_config_is_never_dropped(self):
        with self.assertRaisesRegex(CommandError, "failed to write VAULT_LOCAL_CONFIG"):
            run_once(LOCAL_CONFIG, self.read_only_config(), IMAGE, "vault", "server", "-config=/vault/config")

    def test_read_only_directory_only_warns(self):
        container = self.start_server(self.read_only_config(), IMAGE, "server")

        self.assertIn("failed to change the owner of /vault/config", logs(container))

    def test_file_in_the_default_directory_is_also_named(self):
        self.start_server(self.read_only_config(), IMAGE, "server", "-config=/vault/config/vault.json")

    def test_vault_command_gets_no_further_arguments(self):
        command = ["vault", "server", "-config=/vault/config/vault.json"]
        container = self.start_server(self.read_only_config(), IMAGE, *command)

        self.assertEqual(shell(container, "xargs -0 </proc/$(pidof vault)/cmdline").split(), command)

    def test_entrypoint_is_bypassed(self):
        self.start_server(self.read_only_config(), "--entrypoint=vault", IMAGE, "server", "-config=/vault/config")

    def test_interfaces_are_advertised(self):
        options = ["--env=VAULT_REDIRECT_INTERFACE=lo", "--env=VAULT_CLUSTER_INTERFACE=lo"]
        options.append("--env=VAULT_CLUSTER_ADDR=https://[::]:9201")

        addresses = run_once(*options, IMAGE, "printenv", "VAULT_API_ADDR", "VAULT_CLUSTER_ADDR")
        self.assertEqual(addresses.split(), ["http://127.0.0.1:8200", "https://127.0.0.1:9201"])

    def test_unknown_interface_is_an_error(self):
        with self.assertRaisesRegex(CommandError, "failed to advertise the interface missing0"):
            run_once("--env=VAULT_CLUSTER_INTERFACE=missing0", IMAGE, "version")


class Ownership(ContainerTest):
    def test_bind_mount_is_given_to_the_server(self):
        data = self.directory()

        self.start_server(LOCAL_CONFIG, f"--volume={data}:/vault/data", IMAGE, "server")
        self.assertEqual(data.stat().st_uid, 100)

    def shared_directory(self, **owners):
        data = self.directory()
        data.chmod(0o777)

        for name, owner in owners.items():
            (data / name).touch()
            os.chown(data / name, owner, owner)
        return data

    def test_files_of_other_users_in_a_shared_directory_keep_their_owners(self):
        data = self.shared_directory(keys=4321)

        self.start_server(LOCAL_CONFIG, f"--volume={data}:/vault/data", IMAGE, "server")

        self.assertEqual([path.stat().st_uid for path in (data, data / "keys")], [100, 4321])
        self.assertEqual(data.stat().st_mode & 0o7777, 0o1777)

    def test_data_that_root_wrote_to_a_shared_directory_is_given_to_the_server(self):
        data = self.shared_directory(node=0, keys=4321)
        (data / "store").mkdir()
        (data / "store/node").touch()

        run_once(f"--volume={data}:/vault/data", IMAGE, "version")

        self.assertEqual([(data / name).stat().st_uid for name in ("node", "store/node", "keys")], [100, 100, 4321])

    def test_an_entry_of_another_user_stops_the_server(self):
        data = self.shared_directory(log=4321)

        with self.assertRaisesRegex(CommandError, "belongs to user 4321"):
            run_once(LOCAL_CONFIG, f"--volume={data}:/vault/data", IMAGE, "server")

    def test_skip_chown(self):
        data = self.directory()

        run_once("--env=SKIP_CHOWN=1", f"--volume={data}:/vault/file", IMAGE, "version")
        self.assertEqual(data.stat().st_uid, 0)

    def test_symbolic_links_are_not_followed(self):
        data = self.directory()
        outside = self.directory()
        (data / "link").symlink_to("/mnt")

        run_once(f"--volume={data}:/vault/file", f"--volume={outside}:/mnt", IMAGE, "version")
        self.assertEqual(outside.stat().st_uid, 0)
