package repl

import (
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
)

// Relocate drops a replica and completes the copy of its log in another
// directory. It blocks. The replica stays closed, also after an error.
func (s *Set) Relocate(p *Partition, r *storage.Relocation, now mem.Now) error {
	if err := s.Drop(p.id); err != nil {
		return err
	}
	return r.Finish(p.log, p.cleanEnd, now)
}
