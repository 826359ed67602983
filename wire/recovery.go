package wire

// RecoveryRequest asks what the broker found when it started.
//
//wire:api 11 memory=1
type RecoveryRequest struct{}

// RecoveryResponse is the report of the last recovery, a line per partition
// touched.
type RecoveryResponse struct {
	Lines []string
}
