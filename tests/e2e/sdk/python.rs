//! Builds the Python SDK's wheel, and runs `sdk/python/tests` on it against one node.

use std::process::Command;

use tenure_tests::ensure_installed;

use super::*;
use crate::{TestResult, run};

fn require_success(command: &mut Command) -> TestResult {
    let output = command.output()?;
    let printed = [output.stdout, output.stderr].concat();
    let printed = String::from_utf8_lossy(&printed);
    println!("{printed}");
    ensure!(output.status.success(), "Python failed:\n{printed}");
    Ok(())
}

#[test]
#[ignore = "system: other programs"]
fn the_wheel_passes_its_tests() {
    run(async |scenario| {
        let python = ensure_installed("python-sdk", &["python"])?;
        let project = repository().join("sdk/python");
        // The scenario's directory has colons, which `PYTHONPATH` takes as separators.
        let dist = tempfile::tempdir()?;
        let mut build = tenure_tests::command(&python);
        build.args(["-B", "-m", "hatchling", "build", "--target", "wheel", "--directory"]);
        require_success(build.arg(dist.path()).current_dir(&project))?;
        let wheel = std::fs::read_dir(dist.path())?.flatten().next();
        let wheel = wheel.ok_or("no wheel was built")?.path();
        let expected = concat!("tenure_sdk-", env!("CARGO_PKG_VERSION"), "-py3-none-any.whl");
        ensure!(
            wheel.ends_with(expected),
            "update sdk/python's version: {wheel:?} is not {expected}"
        );

        let fixture = Fixture::start(scenario, 1).await?;
        fixture.write_approle("short", 4, 6).await?;
        fixture.write_database_role("short", 4, 6).await?;
        let _moto = fixture.enable_aws(scenario).await?;
        let mut tests = fixture.python(&python, "app");
        tests
            .args(["-m", "unittest", "discover", "--verbose"])
            .current_dir(project.join("tests"))
            .env("PYTHONPATH", wheel)
            .env("TENURE_TOKEN", fixture.cluster.root().expose());
        require_success(&mut tests)
    });
}
