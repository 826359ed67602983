package client

import (
	"regexp"
	"testing"
)

func TestRequiredLiteral(t *testing.T) {
	f := func(pattern, want string) {
		t.Helper()
		if got := requiredLiteral(regexp.MustCompile(pattern)); got != want {
			t.Errorf("requiredLiteral(%q) = %q, want %q", pattern, got, want)
		}
	}

	f(`^orders\..*$`, "orders.")
	f(`^(eu|us)-(payments)`, "payments")
	f(`orders?`, "order")
	f(`(orders)?x`, "x")
	f(`orders|payments`, "")
	f(`(?i)orders`, "")
	f(`.*`, "")
}
