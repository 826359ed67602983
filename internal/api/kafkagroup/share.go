package kafkagroup

// ShareType is the protocol type, in a wire.GroupSummary, of a share group of KIP-932.
const ShareType = "share-kip932"
