package shard_test

import (
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health/healthtest"
	"github.com/teralog/teralog/wire"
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

func TestEachSkipsLastingDamage(t *testing.T) {
	r := newRig(t)
	r.put("a")
	r.Damaged = true
	r.Elect()
	for range 2 { // at first a repair may still come
		r.runtime.Each(func(*journal) { t.Error("a damaged shard was listed") }, r.done)
		r.Advance(11 * time.Second)
	}
	healthtest.Want(t, r.runtime.Health, r.Now(), "shard_failed")
	r.Damaged = false
	r.want("a", wire.CodeOK, wire.CodeCoordinatorUnavailable, wire.CodeOK)
	healthtest.Want(t, r.runtime.Health, r.Now())
}
