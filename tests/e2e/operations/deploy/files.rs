//! Loads the files in `deploy/` and interprets the manifests as Kubernetes would. Contains no
//! checks.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::TestResult;

/// The namespace that the tests assume. The manifests do not specify one.
pub const NAMESPACE: &str = "prod";

/// The Kubernetes guide, whose commands the tests check.
pub const GUIDE: &str = "docs/operations/kubernetes.md";

/// The guide to recovering a lost quorum, whose commands the tests also check.
pub const CHART_REFERENCE: &str = "docs/reference/kubernetes.md";
pub const RECOVERY_GUIDE: &str = "docs/operations/quorum-recovery.md";

/// Returns the repository's root directory.
pub fn repository() -> PathBuf {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR"));
    tests.parent().unwrap_or(tests).to_owned()
}

/// File contents by repository path. They are held in memory so that tests can inject mistakes.
#[derive(Clone)]
pub struct Files(BTreeMap<String, String>);

impl Files {
    /// Reads the files in `deploy/`, the others that the image build uses, and the guides.
    pub fn read() -> TestResult<Self> {
        let mut files = BTreeMap::new();
        for dir in ["deploy", "deploy/kubernetes"] {
            for entry in fs::read_dir(repository().join(dir))? {
                let path = entry?.path();
                if let (true, Some(name)) = (path.is_file(), path.file_name()) {
                    let name = format!("{dir}/{}", name.to_string_lossy());
                    files.insert(name, fs::read_to_string(&path)?);
                }
            }
        }
        for name in [".dockerignore", ".ci/setup", GUIDE, CHART_REFERENCE, RECOVERY_GUIDE] {
            let read = fs::read_to_string(repository().join(name))?;
            files.insert(name.to_owned(), read);
        }
        Ok(Self(files))
    }

    /// Returns a copy with `from` replaced by `to`. Fails if `from` is not in the file.
    pub fn with_replacement(&self, file: &str, from: &str, to: &str) -> TestResult<Self> {
        let before = self.get(file)?;
        if !before.contains(from) {
            bail!("{file} does not contain {from:?}");
        }
        let mut files = self.clone();
        files.0.insert(file.to_owned(), before.replace(from, to));
        Ok(files)
    }

    /// Returns a file's contents.
    pub fn get(&self, file: &str) -> TestResult<&str> {
        let text = self.0.get(file).map(String::as_str);
        text.ok_or_else(|| failure!("there is no {file}"))
    }

    /// Returns every YAML document in the manifests.
    pub fn documents(&self) -> TestResult<Vec<Value>> {
        let mut documents = Vec::new();
        for (name, text) in &self.0 {
            if name.ends_with(".yaml") {
                let read: Vec<Value> =
                    serde_saphyr::from_multiple(text).map_err(|e| format!("{name}: {e}"))?;
                documents.extend(read);
            }
        }
        Ok(documents)
    }
}

/// Returns the string at a JSON pointer.
pub fn string_at<'a>(value: &'a Value, pointer: &str) -> TestResult<&'a str> {
    let found = value.pointer(pointer).and_then(Value::as_str);
    found.ok_or_else(|| failure!("there is no string at {pointer}"))
}

/// Returns the number at a JSON pointer.
pub fn number_at(value: &Value, pointer: &str) -> TestResult<u64> {
    let found = value.pointer(pointer).and_then(Value::as_u64);
    found.ok_or_else(|| failure!("there is no number at {pointer}"))
}

/// Returns the array at a JSON pointer, or an empty slice.
pub fn array_at<'a>(value: &'a Value, pointer: &str) -> &'a [Value] {
    let found = value.pointer(pointer).and_then(Value::as_array);
    found.map_or(&[], Vec::as_slice)
}

/// The parsed manifests.
pub struct Manifests {
    documents: Vec<Value>,
    /// The `StatefulSet`.
    pub stateful_set: Value,
}

impl Manifests {
    /// Parses the manifests.
    pub fn parse(files: &Files) -> TestResult<Self> {
        let documents = files.documents()?;
        let mut sets = documents.iter().filter(|one| one["kind"] == "StatefulSet");
        match (sets.next().cloned(), sets.next()) {
            (Some(set), None) => Ok(Self { documents, stateful_set: set }),
            _ => Err(failure!("expected exactly one StatefulSet")),
        }
    }

    /// Returns all resources of a kind.
    pub fn resources_of_kind<'a>(&'a self, kind: &str) -> impl Iterator<Item = &'a Value> {
        self.documents.iter().filter(move |one| one["kind"] == kind)
    }

    /// Returns the resource with this kind and name.
    pub fn resource(&self, kind: &str, name: &str) -> TestResult<&Value> {
        let found = self.resources_of_kind(kind).find(|one| one["metadata"]["name"] == name);
        found.ok_or_else(|| failure!("there is no {kind} {name}"))
    }

    /// Returns the pod template.
    pub fn template(&self) -> &Value {
        &self.stateful_set["spec"]["template"]
    }

    /// Returns the pod's only container.
    pub fn container(&self) -> &Value {
        &self.template()["spec"]["containers"][0]
    }

    /// Returns the number of pods.
    pub fn replicas(&self) -> TestResult<u64> {
        number_at(&self.stateful_set, "/spec/replicas")
    }

    /// Builds the pod with this ordinal, as the controller and the kubelet would.
    pub fn pod(&self, ordinal: u64) -> TestResult<Pod> {
        let name = format!("{}-{ordinal}", string_at(&self.stateful_set, "/metadata/name")?);
        let mut environment: Vec<(String, String)> = Vec::new();
        for variable in array_at(self.container(), "/env") {
            let key = string_at(variable, "/name")?.to_owned();
            let value = match variable["valueFrom"]["fieldRef"]["fieldPath"].as_str() {
                Some("metadata.name") => name.clone(),
                Some("metadata.namespace") => NAMESPACE.to_owned(),
                Some(other) => bail!("{key}: {other} is not known here"),
                // `$(NAME)` expands to an earlier variable.
                None => environment
                    .iter()
                    .fold(string_at(variable, "/value")?.to_owned(), |value, (k, v)| {
                        value.replace(&format!("$({k})"), v)
                    }),
            };
            environment.push((key, value));
        }
        let args = array_at(self.container(), "/args").iter();
        let arguments = args.filter_map(Value::as_str).map(str::to_owned).collect();
        Ok(Pod { name, arguments, environment })
    }

    /// Returns the volume names by mount path.
    pub fn mounts(&self) -> TestResult<BTreeMap<PathBuf, String>> {
        let mounts = array_at(self.container(), "/volumeMounts").iter();
        mounts
            .map(|mount| {
                let path = PathBuf::from(string_at(mount, "/mountPath")?);
                Ok((path, string_at(mount, "/name")?.to_owned()))
            })
            .collect()
    }

    /// Returns the volume that contains `path`, and the path relative to it.
    pub fn find_volume(&self, path: &Path) -> TestResult<(String, PathBuf)> {
        for (dir, volume) in self.mounts()? {
            if let Ok(rest) = path.strip_prefix(&dir) {
                return Ok((volume, rest.to_owned()));
            }
        }
        Err(failure!("no volume is mounted at {}", path.display()))
    }

    /// Returns a pod volume that is not a claim.
    pub fn volume(&self, name: &str) -> TestResult<&Value> {
        let volumes = array_at(self.template(), "/spec/volumes");
        let found = volumes.iter().find(|volume| volume["name"] == name);
        found.ok_or_else(|| failure!("there is no volume {name}"))
    }

    /// Returns the contents of a file in a `ConfigMap` volume.
    pub fn config_text(&self, path: &Path) -> TestResult<&str> {
        let (volume, file) = self.find_volume(path)?;
        let map = string_at(self.volume(&volume)?, "/configMap/name")?;
        let data = &self.resource("ConfigMap", map)?["data"];
        let found = data[file.to_string_lossy().as_ref()].as_str();
        found.ok_or_else(|| failure!("ConfigMap {map} holds no {}", file.display()))
    }
}

/// The arguments and environment of a pod's process.
pub struct Pod {
    /// The pod's name, which is also its host name.
    pub name: String,
    /// The arguments after the image's entry point.
    pub arguments: Vec<String>,
    /// The environment variables.
    pub environment: Vec<(String, String)>,
}

impl Pod {
    /// Returns an environment variable, or an empty string if it is not set.
    pub fn variable(&self, name: &str) -> &str {
        let found = self.environment.iter().find(|(key, _)| key == name);
        found.map_or("", |(_, value)| value)
    }
}
