//! Targets for audit files.

use tenure_apply::AuditFiles;

/// The targets by name.
pub const TARGETS: &[super::Target] = &[("audit_file", audit_file)];

/// Any content yields a report with escaped text, which is incomplete if a line was skipped.
fn audit_file(bytes: &[u8]) {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, bytes).unwrap();

    let files = AuditFiles {
        paths: vec![file.path().to_owned()],
        ..AuditFiles::default()
    };
    let usage = tenure_apply::used(&files, Some("+/d*"), None).unwrap();

    let coverage = &usage.coverage;
    assert!(coverage.files[0].unparsed_lines == 0 || !coverage.incomplete.is_empty());

    for row in usage.reads.iter().chain(&usage.changes) {
        assert!(!row.activity.path.contains(['\n', '\u{1b}']));
        assert!(row.first.to_string().ends_with('Z'));
    }
}
