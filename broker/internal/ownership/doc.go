// Package ownership records which group owns a retry topic, a dead-letter topic, the
// group that tracks its redrives and its handlers' transactional ids, and derives the
// rights on them from those on the group and its source topics.
//
// Prefixes of names cannot do that: "_retry.pay." also matches the group "pay.eu".
// Rights follow only from a record, and a record is made only for a group whose
// generated names are exactly those of the topics. An ACL on the resource itself,
// whether it allows or denies, always comes first.
package ownership
