//! Checks the Dockerfile against the repository and the manifests, without Docker. This catches
//! mistakes that would otherwise appear only at the end of a long build.

use std::collections::BTreeSet;
use std::fs;

use super::checks::Findings;
use super::files::{Files, Manifests, array_at, repository, string_at};
use crate::TestResult;

/// The libraries that `.ci/build-static` can link into the image's binary: glibc, libgcc and libstdc++.
pub const LIBRARIES: &[&str] = &[
    "ld-linux-x86-64.so.2",
    "ld-linux-aarch64.so.1",
    "libc.so.6",
    "libdl.so.2",
    "libgcc_s.so.1",
    "libm.so.6",
    "libpthread.so.0",
    "librt.so.1",
    "libstdc++.so.6",
];

/// Parses the instructions, joining continued lines.
fn parse_instructions(dockerfile: &str) -> Vec<(String, String)> {
    let lines = dockerfile.lines().filter(|line| !line.trim_start().starts_with('#'));
    let joined = lines.collect::<Vec<_>>().join("\n").replace("\\\n", " ");
    joined
        .lines()
        .filter_map(|line| line.trim().split_once(' '))
        .map(|(word, rest)| (word.to_owned(), rest.trim().to_owned()))
        .collect()
}

pub fn check(files: &Files, manifests: &Manifests, findings: &mut Findings) -> TestResult {
    let dockerfile_instructions = parse_instructions(files.get("deploy/Dockerfile")?);
    let final_stage_start = dockerfile_instructions.iter().rposition(|(word, _)| word == "FROM");
    let (build_stage, final_stage) =
        dockerfile_instructions.split_at(final_stage_start.ok_or("the Dockerfile has no FROM")?);
    let arguments_of = |part: &[(String, String)], expected: &str| -> Vec<String> {
        let matching = part.iter().filter(|(word, _)| word == expected);
        matching.map(|(_, rest)| rest.clone()).collect()
    };
    check_base_images(
        &arguments_of(build_stage, "FROM"),
        &arguments_of(final_stage, "FROM"),
        findings,
    )?;
    check_build_context(files, findings)?;
    check_packages(files, &arguments_of(build_stage, "RUN"), findings)?;

    findings.expect(!arguments_of(final_stage, "ENV").concat().contains("SSL_CERT_"), || {
        "an SSL_CERT_ variable hides the CAs that are mounted in /etc/ssl/certs".to_owned()
    });

    let user = arguments_of(final_stage, "USER").join(" ");
    let security = &manifests.template()["spec"]["securityContext"];
    let expected = format!("{}:{}", security["runAsUser"], security["runAsGroup"]);
    findings.expect_equal("USER of the image, runAsUser:runAsGroup", &user, &expected);
    let fs_group = &security["fsGroup"];
    findings.expect_equal("fsGroup, runAsGroup", fs_group, &security["runAsGroup"]);
    let number = user.split(':').next().and_then(|id| id.parse::<u32>().ok());
    findings.expect(number.is_some_and(|id| id > 0), || {
        format!("USER {user} is not a non-zero numeric ID")
    });

    let ports: BTreeSet<String> = array_at(manifests.container(), "/ports")
        .iter()
        .map(|port| port["containerPort"].to_string())
        .collect();
    let exposed = arguments_of(final_stage, "EXPOSE").join(" ");
    let exposed = exposed.split_whitespace().map(str::to_owned).collect();
    findings.expect_equal("EXPOSE, containerPort", &exposed, &ports);

    let entry: Vec<String> =
        serde_json::from_str(&arguments_of(final_stage, "ENTRYPOINT").join(" "))?;
    let [entry] = &entry[..] else {
        bail!("the ENTRYPOINT must have exactly one element");
    };
    let copied = arguments_of(final_stage, "COPY");
    let copied = copied.iter().filter(|line| line.ends_with(entry.as_str()));
    findings.expect(copied.count() == 1, || format!("no COPY puts the entry point {entry} there"));
    // `kubectl exec … -- tenure` needs the binary on the image's `PATH`.
    findings
        .expect(entry == "/usr/local/bin/tenure", || format!("{entry} is not on PATH as tenure"));
    findings.expect(manifests.container().get("command").is_none(), || {
        "the manifest replaces the image's entry point".to_owned()
    });
    let args: Vec<String> = serde_json::from_str(&arguments_of(final_stage, "CMD").join(" "))?;
    let arguments = manifests.pod(0)?.arguments;
    findings.expect_equal("CMD of the image, args of the manifest", &args, &arguments);

    let version = env!("CARGO_PKG_VERSION");
    let image = string_at(manifests.container(), "/image")?;
    findings.expect(image.ends_with(&format!("/tenure:{version}")), || {
        format!("the image {image} is not of version {version}")
    });
    Ok(())
}

/// Checks that the image has no base, and that the builder has the required Rust version.
fn check_base_images(
    build_stage: &[String],
    final_stage: &[String],
    findings: &mut Findings,
) -> TestResult {
    let (Some(build_stage), Some(final_stage)) = (build_stage.first(), final_stage.first()) else {
        bail!("the Dockerfile must have two stages");
    };
    findings.expect(final_stage == "scratch", || {
        format!("`make dist-image` cannot build on {final_stage}")
    });
    let manifest = fs::read_to_string(repository().join("Cargo.toml"))?;
    let expected = manifest
        .lines()
        .find_map(|line| line.strip_prefix("rust-version = \""))
        .map(|rest| rest.trim_end_matches('"'));
    let expected = expected.ok_or("Cargo.toml names no rust-version")?;
    findings.expect(build_stage.starts_with(&format!("rust:{expected}-")), || {
        format!("{build_stage} is not Rust {expected}")
    });
    Ok(())
}

/// Checks that the builder installs the same packages as `.ci/setup`, without those that only tests
/// need.
fn check_packages(
    files: &Files,
    run_instructions: &[String],
    findings: &mut Findings,
) -> TestResult {
    let setup = files.get(".ci/setup")?;
    // For deploy/package/notices.
    let mut expected = BTreeSet::from(["python3"]);
    let mut tests_only = false;
    for line in setup.lines() {
        tests_only = (tests_only && line != "fi") || line.contains("-n \"$tests\" ]");
        if let Some((_, rest)) = line.split_once("|| need ")
            && !tests_only
        {
            expected.extend(rest.split_whitespace().next());
        }
    }
    let installed = run_instructions.iter().find_map(|run| run.split_once("apt-get install"));
    let (_, installed) = installed.ok_or("the Dockerfile installs nothing")?;
    let (installed, _) = installed.split_once("&&").unwrap_or((installed, ""));
    let installed = installed.split_whitespace();
    let installed: BTreeSet<&str> = installed.filter(|word| !word.starts_with('-')).collect();
    findings.expect_equal("packages of the image, of .ci/setup", &installed, &expected);
    Ok(())
}

/// Checks that everything the build needs exists and is not in `.dockerignore`.
fn check_build_context(files: &Files, findings: &mut Findings) -> TestResult {
    let ignored: Vec<&str> = files.get(".dockerignore")?.lines().collect();
    let manifest = fs::read_to_string(repository().join("Cargo.toml"))?;
    let members = manifest.lines().find_map(|line| line.strip_prefix("members = "));
    let members: Vec<String> = serde_json::from_str(members.ok_or("Cargo.toml has no members")?)?;
    let cargo = ["Cargo.toml", "Cargo.lock", ".cargo"];
    let scripts = [".ci", ".ci/apt-install", ".ci/cargo", ".ci/setup"];
    for needed in members.iter().map(String::as_str).chain(cargo).chain(scripts) {
        findings
            .expect(!ignored.contains(&needed), || format!(".dockerignore leaves out {needed}"));
        findings.expect(repository().join(needed).exists(), || {
            format!("the build needs {needed}, which isn't there")
        });
    }

    findings.expect(ignored.contains(&"!.cargo/config.toml"), || {
        ".dockerignore leaves out .cargo/config.toml, which configures aws-lc".to_owned()
    });
    Ok(())
}
