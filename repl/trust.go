package repl

import (
	"errors"
	"fmt"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
)

// Trusted reports whether the replica still has every record that it counted as
// replicated before this start. It is for the broker's registration: an untrusted
// replica must leave the ISR and the eligible leader replicas.
func (p *Partition) Trusted() bool { return !p.untrusted.Load() }

// Registered notes that the broker's registration, which listed the untrusted
// replicas, is committed under brokerEpoch. It must precede Assign. It waits for
// the disk; a replica whose record of distrust cannot be removed is untrusted
// again at the next start.
func (s *Set) Registered(brokerEpoch int64) error {
	s.brokerEpoch.Store(brokerEpoch)
	var errs []error
	for _, p := range s.Partitions() {
		if !p.untrusted.Swap(false) || p.dir.failure() != nil {
			continue
		}
		if err := s.OrFailed(p.dir.dir, p.log.ClearDistrust); err != nil {
			if errors.Is(err, storage.ErrSync) {
				p.dir.fail(err)
			}
			errs = append(errs, fmt.Errorf("%s %d: %w", p.topic, p.id.Partition, err))
		}
	}
	return errors.Join(errs...)
}

// SaveInventory must follow Open before a new replica is assigned a role; see
// storage.Dir.SaveInventory. An error has failed the directory.
func (s *Set) SaveInventory(dir *storage.Dir) error {
	err := dir.SaveInventory()
	if err != nil {
		dir.Fail(err)
		s.directory(dir).fail(err)
	}
	return err
}

// updateSyncMarker records on disk whether the log runs in sync mode, which lets
// the replica stay trusted through a power cut.
func (p *Partition) updateSyncMarker() {
	want := p.settings.Flush == Sync && p.configured.Load().Flush == Sync
	if want == p.markedSync {
		return
	}
	p.startJob("change of flush mode", func() error { return p.log.MarkSync(want) }, func(_ mem.Now, err error) {
		if err == nil {
			p.markedSync = want
		}
	})
}
