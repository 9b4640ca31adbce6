//! Moves a test cluster between namespaces.

use tenure_core::types::Namespace;

use super::{CREATE_TOKEN_POLICY, TestCluster};

impl TestCluster {
    /// Creates a cluster whose requests go to the namespace `shop`.
    pub fn in_tenant(seed: u64) -> Self {
        let mut cluster = Self::new(seed);
        cluster.enter_new_namespace("shop");
        cluster
    }

    /// Creates a child of the current namespace, and sends further requests there.
    pub fn enter_new_namespace(&mut self, name: &str) {
        self.namespace = self.create_namespace(name);
        self.write_policy("maker", CREATE_TOKEN_POLICY);
    }

    /// Runs `steps` in another namespace.
    pub fn in_namespace<T>(&mut self, other: &Namespace, steps: impl FnOnce(&mut Self) -> T) -> T {
        let current = std::mem::replace(&mut self.namespace, other.clone());
        let result = steps(self);

        self.namespace = current;
        result
    }
}
