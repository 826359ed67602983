//go:build mutants

package storage

import (
	"testing"

	"github.com/teralog/teralog/mem"
)

func TestMutants(t *testing.T) {
	mem.Plant("write-back error not recorded")
	defer mem.Plant("")
	if got := falseFlushes(t); len(got) != 3 {
		t.Errorf("the bug shows only beside %v", got)
	}
}
