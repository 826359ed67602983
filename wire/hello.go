package wire

// HelloRequest is the first request of every connection.
//
//wire:api 1 memory=2
type HelloRequest struct {
	Client   string // what the client calls itself
	Software string // its program and version
}

// HelloResponse names the broker and what it takes on this connection.
type HelloResponse struct {
	Cluster     UUID
	Node        NodeID
	Software    string
	MaxFrame    uint32 // greatest size field of a request, inclusive
	MaxBatch    uint32 // greatest batchLength any topic takes, inclusive
	MaxInFlight uint32 // requests waiting for their response, inclusive
	APIs        []APIRange
}

// An APIRange is the versions of one API that a broker speaks, both inclusive.
type APIRange struct {
	API      API
	Min, Max Version
}
