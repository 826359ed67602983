package repair

import (
	"slices"

	"github.com/teralog/teralog/storage"
)

// Covers reports whether one of ranges contains r.
func Covers(ranges []storage.CorruptRange, r storage.CorruptRange) bool {
	return slices.ContainsFunc(ranges, func(k storage.CorruptRange) bool { return k.From <= r.From && r.To <= k.To })
}

// retainedDamage returns the damage between the log's start and end.
func retainedDamage(v *storage.View) (damage []storage.CorruptRange) {
	for _, d := range v.Damage() {
		if d.From, d.To = max(d.From, v.Start()), min(d.To, v.End()); d.From < d.To {
			damage = append(damage, d)
		}
	}
	return damage
}

// anyOutside reports whether some of damage is not covered by known.
func anyOutside(damage, known []storage.CorruptRange) bool {
	return slices.ContainsFunc(damage, func(d storage.CorruptRange) bool { return !Covers(known, d) })
}
