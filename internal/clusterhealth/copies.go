package clusterhealth

// CopyWaits is the wire.ReplicaStatus.Copied of a new replica that waits for its turn to copy.
// Older brokers pass it on, and older clients take it for an unknown figure.
const CopyWaits = -2
