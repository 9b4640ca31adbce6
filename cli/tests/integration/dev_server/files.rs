//! File arguments that are pipes, links, devices or `-`. No command is given a path that leads into
//! `/dev` for writing, so a faulty binary cannot replace a file there.

use crate::dev_server::DevServer;

/// `stdin` and `stdout` are the same links as those in `/dev`.
const SETUP: &str = r#"
ln -s /proc/self/fd/0 stdin
ln -s /proc/self/fd/1 stdout
mkfifo fifo
printf '#!/bin/sh\nexec timeout -s KILL $LIMIT tenure operator raft snapshot "$@"\n' >snapshot
chmod +x snapshot

# The snapshot must exceed a pipe's buffer and an upload chunk.
for n in 1 2 3; do head -c 90000 /dev/urandom | base64 | tenure kv put secret/$n k=-; done
tenure kv put secret/app k=saved
./snapshot save good
"#;

fn start() -> DevServer {
    let server = DevServer::start();
    server.run(SETUP);
    server
}

#[test]
fn a_stream_receives_the_snapshot_and_nothing_else() {
    let server = start();

    for save in [
        "./snapshot save - | cat >out",
        "./snapshot save stdout | cat >out",
        "./snapshot save stdout >out",
        "TENURE_FORMAT=json ./snapshot save - >out 2>&1",
        "./snapshot save /proc/self/fd/7 7>out",
        "(exec >out; sh -c './snapshot save /proc/$$/fd/1; true')",
        "timeout $LIMIT cat fifo >out & ./snapshot save fifo; wait",
        "bash -c './snapshot save >(cat)' | cat >out",
        "./snapshot save stdout >>out",
        "{ dd oflag=nonblock count=0; ./snapshot save -; } | dd bs=64 of=out",
        "{ ./snapshot save stdout; echo new; } >log; head -c -4 log >out",
        // The token file's permissions cause a warning.
        "echo $TENURE_TOKEN >.tenure-token; chmod 644 .tenure-token
         TENURE_TOKEN= ./snapshot save - >out 2>&1",
    ] {
        server.run(&format!(
            "rm -f out; {save}; ./snapshot inspect out; test -L stdout; test -p fifo"
        ));
    }
}

#[test]
fn saving_through_a_link_replaces_its_target_atomically() {
    let server = start();
    server.run("mkdir dir; ln -s target dir/link; ln -s dir/link latest");

    // The link dangles at first.
    server.run("./snapshot save latest; ./snapshot inspect dir/target");

    server.run("echo old >dir/target; ln dir/target previous");
    server.assert_fails(
        "TENURE_TOKEN=wrong ./snapshot save latest",
        2,
        "Error saving",
    );
    assert_eq!(server.run("cat latest; ls dir"), "old\nlink\ntarget\n");

    server.run("./snapshot save latest; ./snapshot inspect dir/target; test -L latest");
    assert_eq!(
        server.run("cat previous; stat -c %a dir/target"),
        "old\n600\n"
    );
}

#[test]
fn a_snapshot_that_cannot_be_written_is_an_error() {
    let server = start();

    for (save, message) in [
        ("./snapshot save - >/dev/full", "No space left"),
        (
            "bash -o pipefail -c './snapshot save - | head -c 1'",
            "Broken pipe",
        ),
        ("./snapshot save stdin <good", "open only for reading"),
        ("ln -s loop loop; ./snapshot save loop", "symbolic links"),
        (
            "ln -s missing/file lost; ./snapshot save lost",
            "No such file",
        ),
        ("./snapshot save - >&-", "it is closed"),
        ("./snapshot save - >>good", "not empty"),
        ("./snapshot save .", "Is a directory"),
        ("./snapshot save missing/", "no file name"),
    ] {
        server.assert_fails(save, 1, message);
    }

    // The process uses some of these numbers itself.
    for number in 3..=9 {
        let save = format!("./snapshot save /proc/self/fd/{number} {number}>&-");
        server.assert_fails(&save, 1, "Error writing");
    }
}

#[test]
fn a_snapshot_is_inspected_and_restored_from_a_stream() {
    let server = start();

    for command in [
        "cat good | ./snapshot $verb -",
        "cat good | ./snapshot $verb stdin",
        "dd if=good bs=64 | { dd iflag=nonblock count=0; ./snapshot $verb stdin; }",
        "timeout $LIMIT cp good fifo & ./snapshot $verb fifo",
        "bash -c './snapshot $verb <(cat good)'",
        "(echo header; cat good) >framed; (read line; ./snapshot $verb -) <framed",
    ] {
        server.run("tenure kv put secret/app k=changed");
        server.run(&format!(
            "for verb in inspect restore; do export verb; {command}; done"
        ));

        assert_eq!(server.run("tenure kv get -field=k secret/app"), "saved");
    }
}

#[test]
fn a_restore_names_the_snapshots_cluster_and_time_before_it_starts() {
    let script = r#"
        id=$(./snapshot inspect -field=cluster_id good)
        time=$(./snapshot inspect good | sed -n 's/^time  *//p')

        TENURE_TOKEN=invalid ./snapshot restore good 2>error && exit 1
        grep "cluster $id at $time" error
        test "$(./snapshot restore -field=snapshot_cluster_id good)" = "$id"
    "#;

    start().run(script);
}

#[test]
fn a_retried_restore_sends_the_stream_from_its_start() {
    let server = start();
    server.run("tenure kv put secret/app k=changed");

    let sealed = DevServer::start();
    sealed.run("tenure operator seal");

    let addresses = format!("{},{}", sealed.address, server.address);
    server.run(&format!(
        "cat good | ./snapshot restore -address={addresses} -"
    ));

    assert_eq!(server.run("tenure kv get -field=k secret/app"), "saved");
}

#[test]
fn invalid_input_restores_nothing() {
    let server = start();
    server.run("tenure kv put secret/app k=changed");

    for (command, message) in [
        ("true | ./snapshot $verb -", "truncated"),
        ("head -c -1 good | ./snapshot $verb -", "truncated"),
        ("cat good good | ./snapshot $verb -", "data follows the end"),
        ("TENURE_FORMAT=xml ./snapshot $verb good", "invalid format"),
    ] {
        for verb in ["inspect", "restore"] {
            server.assert_fails(&format!("export verb={verb}; {command}"), 1, message);
        }
    }
    server.assert_fails(
        "cat good | TMPDIR=missing ./snapshot restore -",
        1,
        "TMPDIR",
    );

    assert_eq!(server.run("tenure kv get -field=k secret/app"), "changed");
}

#[test]
#[ignore = "system: other programs"]
fn a_snapshot_is_not_written_to_or_read_from_a_terminal() {
    let server = start();
    server.run("tenure kv put secret/app k=changed");

    for verb in ["save", "inspect", "restore"] {
        let command = format!("script -qec './snapshot {verb} -' log >&2");
        server.assert_fails(&command, 1, "it is a terminal");
    }

    assert_eq!(server.run("tenure kv get -field=k secret/app"), "changed");
}

#[test]
fn ctrl_c_interrupts_a_stalled_pipe() {
    let server = start();

    // The shell's redirection returns once the command has opened the FIFO.
    for (verb, redirection) in [("save", "<"), ("inspect", ">"), ("restore", ">")] {
        let script =
            format!("./snapshot {verb} fifo & exec 7{redirection}fifo; kill -INT $!; wait $!");
        server.assert_fails(
            &format!("timeout $((LIMIT + 30)) sh -c '{script}'"),
            130,
            "",
        );
    }
}

#[test]
fn policy_fmt_changes_only_the_content_of_a_regular_file() {
    let server = start();
    server.run(
        r#"echo 'path   "a" { capabilities=["read"] }' >real; chmod 640 real
           ln -s real link; echo draft >link.new"#,
    );

    let formatted = server.run("tenure policy fmt - <real");
    assert_eq!(server.run("cat real | tenure policy fmt stdin"), formatted);

    server.run("tenure policy fmt link; test -L link; test -L stdin");
    assert_eq!(server.run("cat real"), formatted);
    assert_eq!(server.run("stat -c %a real; cat link.new"), "640\ndraft\n");
}

#[test]
fn login_keeps_the_mode_of_a_token_file_that_is_not_regular() {
    let mode = DevServer::start().run(
        "mkfifo -m 666 sink; ln -s sink .tenure-token; exec 7<>sink
         echo $TENURE_TOKEN | tenure login - >&2
         stat -c %a sink",
    );

    assert_eq!(mode, "666\n");
}

#[test]
fn two_fields_cannot_read_the_same_pipe() {
    let server = start();

    for fields in ["a=- b=@stdin", "a=@stdin b=-", "a=@stdin b=@stdin"] {
        let put = format!("echo value | tenure kv put secret/app {fields}");
        server.assert_fails(&put, 1, "only one field");
    }

    server.run("echo value >file; tenure kv put secret/app a=@file b=@file");
}
