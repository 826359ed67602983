package shard_test

import (
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/health/healthtest"
)

func TestHealthReportsLongLoad(t *testing.T) {
	r := newRig(t)
	r.put("a")
	r.Uncommitted = true
	r.Elect()
	r.Advance(5 * time.Second)
	healthtest.Want(t, r.runtime.Health, r.Now())
	r.Advance(10 * time.Second)
	healthtest.Want(t, r.runtime.Health, r.Now(), "shard_loading")
	r.Following = true
	r.Elect()
	healthtest.Want(t, r.runtime.Health, r.Now())
}
