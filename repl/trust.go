package repl

import (
	"errors"
	"fmt"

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
	s.fetchClient.SetBrokerEpoch(brokerEpoch)
	var errs []error
	for _, p := range s.Partitions() {
		if !p.untrusted.Swap(false) || p.dir.disk.Err() != nil {
			continue
		}
		if err := s.OrFailed(p.dir.storage, p.log.storage.ClearDistrust); err != nil {
			if errors.Is(err, storage.ErrSync) {
				p.dir.disk.Fail(err)
			}
			errs = append(errs, fmt.Errorf("%v: %w", p.name, err))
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
		s.directory(dir).disk.Fail(err)
	}
	return err
}
