package health

// Starting is why a broker that is recovering its data is not ready.
const Starting = "the broker is starting and recovering its data directories"

// Readiness says whether a broker can take clients. If it can, Reasons are warnings.
type Readiness struct {
	Ready   bool     `json:"ready"`
	Reasons []string `json:"reasons"`
}
