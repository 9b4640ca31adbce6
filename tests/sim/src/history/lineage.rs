//! The model of a history: the tree of clusters that its recoveries create. It records the operator's
//! requests, any of which may have been applied, and derives what must and must not happen.

use std::iter::successors;

/// One data directory's membership of one cluster.
#[derive(Default)]
pub struct Member {
    pub node: usize,
    /// Whether it is a voter in every membership since its cluster was set up or recovered.
    pub always_votes: bool,
    pub may_vote: bool,
    pub may_be_removed: bool,
    pub has_reported_removal: bool,
    /// Whether it has not caught up since it joined.
    pub is_joining: bool,
    /// Whether it has been wiped or recovered.
    pub has_left: bool,
}

impl Member {
    /// Returns whether it must work once its links do.
    pub fn is_reliable(&self) -> bool {
        !self.has_left && !self.is_joining && !self.may_be_removed
    }
}

/// The recovery that created a cluster.
#[derive(Clone, Copy)]
pub struct Recovery {
    pub old_cluster: usize,
    pub survivor: usize,
    /// False if the survivor knew of its removal, or of no other member.
    pub can_fence: bool,
}

/// The nodes that share a log.
#[derive(Default)]
pub struct Cluster {
    /// The recoveries that led to it, oldest first.
    pub recoveries: Vec<Recovery>,
    pub members: Vec<Member>,
    pub may_be_fenced: bool,
    /// Whether some node has reported a fence of this cluster as confirmed.
    pub is_confirmed_fenced: bool,
    pub may_be_restored: bool,
    /// The highest version of the secret that it has acknowledged.
    pub version: u64,
}

impl Cluster {
    /// Returns the nodes that still have its data.
    pub fn nodes(&self) -> Vec<usize> {
        self.nodes_where(|_| true)
    }

    /// Returns those of its nodes whose members match.
    pub fn nodes_where(&self, matches: impl Fn(&Member) -> bool) -> Vec<usize> {
        let present = self.members.iter().filter(|one| !one.has_left);
        present
            .filter(|one| matches(one))
            .map(|one| one.node)
            .collect()
    }

    /// Returns whether reliable members are a majority of every voter set that it may have had.
    pub fn has_majority(&self) -> bool {
        let certain = self.nodes_where(|one| one.always_votes && one.is_reliable());
        let doubtful = self
            .members
            .iter()
            .filter(|one| one.may_vote && !one.is_reliable());

        certain.len() > doubtful.count()
    }
}

/// All clusters, oldest first.
pub struct Lineage {
    pub clusters: Vec<Cluster>,
}

impl Lineage {
    /// Creates the lineage of a cluster that node 0 has initialized.
    pub fn new() -> Self {
        let mut lineage = Self {
            clusters: Vec::new(),
        };
        lineage.add_cluster(0, Vec::new());
        lineage
    }

    fn add_cluster(&mut self, node: usize, recoveries: Vec<Recovery>) {
        let founder = Member {
            node,
            always_votes: true,
            may_vote: true,
            ..Member::default()
        };

        self.clusters.push(Cluster {
            recoveries,
            members: vec![founder],
            ..Cluster::default()
        });
    }

    /// Records a recovery, and returns the new cluster.
    pub fn recover(&mut self, recovery: Recovery) -> usize {
        let mut recoveries = self.clusters[recovery.old_cluster].recoveries.clone();
        recoveries.push(recovery);

        self.update(recovery.survivor, |member| member.has_left = true);
        self.add_cluster(recovery.survivor, recoveries);
        self.clusters.len() - 1
    }

    /// Changes the member whose data a node has, if there is one.
    pub fn update(&mut self, node: usize, change: impl FnMut(&mut Member)) {
        let members = self.clusters.iter_mut().flat_map(|one| &mut one.members);
        members
            .filter(|one| one.node == node && !one.has_left)
            .for_each(change);
    }

    /// Returns the cluster whose data a node has.
    pub fn cluster_of(&self, node: usize) -> Option<usize> {
        self.clusters
            .iter()
            .position(|one| one.nodes().contains(&node))
    }

    /// Returns the recoveries of a cluster's members.
    pub fn recoveries_from(&self, cluster: usize) -> impl Iterator<Item = &Recovery> {
        let all = self.clusters.iter().filter_map(|one| one.recoveries.last());
        all.filter(move |one| one.old_cluster == cluster)
    }

    /// Returns whether each of two clusters has a recovery that the other lacks.
    pub fn conflict(&self, one: usize, other: usize) -> bool {
        let mut ancestors = successors(Some(one.max(other)), |cluster| {
            Some(self.clusters[*cluster].recoveries.last()?.old_cluster)
        });
        !ancestors.any(|cluster| cluster == one.min(other))
    }

    /// Returns the clusters that have a majority, and that no recovery has replaced.
    pub fn live_clusters(&self) -> Vec<usize> {
        (0..self.clusters.len())
            .filter(|cluster| self.clusters[*cluster].has_majority())
            .filter(|cluster| !self.recoveries_from(*cluster).any(|one| one.can_fence))
            .collect()
    }

    /// Returns whether a recovery's fence must be confirmed once the links work. The old cluster may
    /// reject it if another member has taken the survivor's name.
    pub fn must_confirm(&self, recovery: &Recovery) -> bool {
        let old = &self.clusters[recovery.old_cluster];
        let same_name = old
            .members
            .iter()
            .filter(|one| one.node == recovery.survivor);

        recovery.can_fence && old.has_majority() && same_name.count() == 1
    }

    /// Records a request to fence one of a cluster's recoveries, or all of them.
    pub fn request_fence(&mut self, cluster: usize, only: Option<usize>) {
        let recoveries = self.clusters[cluster].recoveries.clone();

        for (index, recovery) in recoveries.into_iter().enumerate() {
            if recovery.can_fence && only.is_none_or(|only| only == index) {
                self.clusters[recovery.old_cluster].may_be_fenced = true;
            }
        }
    }
}
