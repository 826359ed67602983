package wire

// InitProducerRequest asks for a producer id never given before.
//
//wire:api 6 memory=1
type InitProducerRequest struct{}

// InitProducerResponse gives it, with the epoch to start from.
type InitProducerResponse struct {
	Producer ProducerID
	Epoch    int16
}
