package torture

import (
	"fmt"
	"strings"
	"testing"
)

func TestBooksShowEachFault(t *testing.T) {
	f := func(want, topic string, n transfer, values ...string) {
		t.Helper()
		receipts := []string{"bank-delayed", "bank-ordered"}
		all := books{
			bankInput:      {3: {""}, 4: {""}},
			bankOutput:     {3: {"-4", "4"}, 4: {"-5", "5"}},
			bankTimers:     {3: {"a"}, 4: {"b"}},
			bankTimeouts:   {3: {""}},
			bankReceipts:   {3: receipts, 4: receipts},
			"bank-delayed": {},
		}
		all[topic][n] = values
		if _, err := all.report(); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	f("<nil>", bankInput, 3, "")
	f("1 postings", bankOutput, 3, "-4")
	f("4 postings", bankOutput, 3, "-4", "4", "-4", "4")
	f("accounts hold", bankOutput, 3, "-4", "5")
	f("0 inputs", bankTimeouts, 7, "")
	f("not applied", bankInput, 7, "")
	f("fired 0 times", bankTimeouts, 3)
	f("fired 2 times", bankTimeouts, 3, "", "")
	f("fired 1 times; paid", bankTimeouts, 4, "")
	f("bank-delayed did not finish", bankReceipts, 3, "bank-ordered")
	f("1 dead letters", "bank-delayed", 3, "")
}
