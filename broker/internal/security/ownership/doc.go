// Package ownership records which group owns a retry topic, a dead-letter topic, the
// group that tracks its redrives and its handlers' transactional ids, and derives the
// rights on them from those on the group and its source topics.
//
// Prefixes of names cannot do that: "_retry.pay." also matches the group "pay.eu".
// Rights follow only from a record, and a record is made only for a group whose
// generated names are exactly those of the topics. An ACL on the resource itself
// comes before a derived allowance.
//
// The package also knows which topics hold the records of others, their origins. A denial
// on an origin overrides every allowance on the copy. Unlike an allowance it needs no
// record, and follows from names and settings too. Decisions are per topic, never per
// record, so a fetch need not read what it sends.
package ownership
