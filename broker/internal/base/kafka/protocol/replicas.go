package protocol

// DescribeLogDirs describes one broker's data directories. A null topic list means all.
type (
	DescribeLogDirsRequest struct {
		Topics []Topic[int32] `null:"zero"`
	}
	DescribeLogDirsResponse struct {
		ThrottleMillis int32
		Code           Code `v:"3+"`
		Dirs           []LogDir
	}
	LogDir struct {
		Code        Code
		Path        string
		Topics      []Topic[LogDirReplica]
		TotalBytes  int64 `v:"4+"`
		UsableBytes int64 `v:"4+"`
		Cordoned    bool  `v:"5+"`
	}
	LogDirReplica struct {
		Partition int32
		Bytes     int64
		Lag       int64
		Future    bool // the copy that a move is making
	}
)

// AlterReplicaLogDirs moves replicas between one broker's directories.
type (
	AlterReplicaLogDirsRequest struct {
		Dirs []LogDirMoves
	}
	LogDirMoves struct {
		Path   string
		Topics []Topic[int32]
	}
	AlterReplicaLogDirsResponse struct {
		ThrottleMillis int32
		Topics         []Topic[PartitionCode]
	}
)

// AlterPartitionReassignments starts moves. Null replicas cancel one.
type (
	AlterReassignmentsRequest struct {
		TimeoutMillis int32
		AllowResize   int8 `v:"1+" absent:"1"`
		Topics        []Topic[Reassignment]
	}
	Reassignment struct {
		Partition int32
		Replicas  []int32 `null:"zero"`
	}
	AlterReassignmentsResponse struct {
		ThrottleMillis int32
		AllowResize    int8 `v:"1+"`
		Code           Code
		Message        string `null:"zero"`
		Topics         []Topic[PartitionOutcome]
	}
	PartitionOutcome struct {
		Partition int32
		Code      Code
		Message   string `null:"zero"`
	}
)

// ListPartitionReassignments lists moves in progress. A null topic list means all.
type (
	ListReassignmentsRequest struct {
		TimeoutMillis int32
		Topics        []Topic[int32] `null:"zero"`
	}
	ListReassignmentsResponse struct {
		ThrottleMillis int32
		Code           Code
		Message        string `null:"zero"`
		Topics         []Topic[OngoingReassignment]
	}
	OngoingReassignment struct {
		Partition                  int32
		Replicas, Adding, Removing []int32
	}
)

// ElectLeaders runs preferred (type 0) or unclean (1) elections. A null topic list means all.
type (
	ElectLeadersRequest struct {
		Type          int8           `v:"1+"`
		Topics        []Topic[int32] `null:"zero"`
		TimeoutMillis int32
	}
	ElectLeadersResponse struct {
		ThrottleMillis int32
		Code           Code `v:"1+"`
		Topics         []Topic[PartitionOutcome]
	}
)
