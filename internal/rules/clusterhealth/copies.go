package clusterhealth

// CopyWaits is the wire.ReplicaStatus.Copied of a new replica that waits for its turn to copy.
const CopyWaits = -2
