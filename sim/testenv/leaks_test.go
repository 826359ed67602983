package testenv

import (
	"runtime"
	"strings"
	"testing"
)

func receiveForEver() { <-make(chan int) }

func receiveFrom(c chan int) { <-c }

func TestLeaksNamesOnlyGoroutinesThatCannotWake(t *testing.T) {
	reachable := make(chan int)
	defer close(reachable)
	go receiveFrom(reachable)
	go receiveForEver()
	for !strings.Contains(leaks(), "receiveForEver") { // until it has blocked
		runtime.Gosched()
	}
	if stacks := leaks(); strings.Contains(stacks, "receiveFrom") {
		t.Fatal(stacks)
	}
}
