package wire

// The samples, for frozen_test.go. It is outside the package because wiretest imports wire.
var (
	Samples       = messages
	ListedSamples = listedMessages
)
