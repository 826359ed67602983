package security

import (
	"errors"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// Rules is the table of operations, as far as it concerns metadata commands.
type Rules interface {
	// Judge returns the permissions that a principal needs for a command, and its audit record.
	Judge(image *coord.Image, principal string, cmd coord.Command) (Permissions, wire.AuditRecord)
}

// A Permission is an operation on a resource.
type Permission struct {
	Op   wire.Op
	Type wire.ResourceType
	Name string
	Why  string // for a permission that the caller would not expect to need
	// OrOnCluster, unless 0, is an operation on the cluster that suffices instead,
	// provided that no rule denies that operation on the resource.
	OrOnCluster wire.Op
}

func (p Permission) coveredByCluster(who *admission.Caller) bool {
	return p.OrOnCluster != 0 && who.Restricted() &&
		who.May(p.OrOnCluster, wire.ResourceCluster, "") && !who.Guard.Forbids(who, p.OrOnCluster, p.Type, p.Name)
}

// Check returns DENIED unless who has the permission. No ACL grants one whose Op is 0.
func (p Permission) Check(who *admission.Caller) error {
	if p.Op == 0 && who.Restricted() {
		return wire.Errorf(wire.CodeDenied, "the request has no access rule for %s", p.Type.Describe(p.Name))
	}
	if p.coveredByCluster(who) {
		return nil
	}
	err := who.Authorize(p.Op, p.Type, p.Name)
	if denial, ok := errors.AsType[*wire.Error](err); ok && p.Why != "" {
		return wire.Errorf(denial.Code, "%s, %s", denial.Message, p.Why)
	}
	return err
}

// Permissions are all needed for one command.
type Permissions []Permission

// Check returns the first denial.
func (all Permissions) Check(who *admission.Caller) error {
	for _, p := range all {
		if err := p.Check(who); err != nil {
			return err
		}
	}
	return nil
}

// Owner returns the topic setting that charges its partitions to a principal.
func Owner(principal string) wire.Setting {
	return wire.Setting{Key: "owner", Value: "user:" + principal}
}
