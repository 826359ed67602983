package brokerapi

import "github.com/teralog/teralog/wire"

// A FinalPartitionsRequest asks a broker which partitions of a sealed topic it leads and will not extend.
//
//wire:api 81 memory=2
type FinalPartitionsRequest struct{ Topic wire.TopicID }

// A FinalPartitionsResponse has the leader epochs of those partitions, by number.
type FinalPartitionsResponse struct{ Epochs map[int32]wire.Epoch }
