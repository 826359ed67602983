package auth

import "github.com/teralog/teralog/coord"

const (
	// RequiredTable says whether the cluster requires logins. Its RequiredKey is absent until
	// that is first decided. Package security owns the other keys.
	RequiredTable = "logins"
	RequiredKey   = "state"

	// The values of RequiredKey.
	LoginsOn  = "on"
	LoginsOff = "off"
)

// Required reports whether the cluster refuses brokers that do not require logins.
func Required(image *coord.Image) bool {
	state, _ := image.Get(RequiredTable, RequiredKey)
	return string(state.Value) == LoginsOn
}
