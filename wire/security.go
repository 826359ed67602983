package wire

// AuthenticateRequest carries one SASL message. After an error the connection
// is closed. UNSUPPORTED means that the broker has no logins. A connection
// that has logged in by OAuthBearer may do so again, as the same user.
//
//wire:api 55 versions=0-1 memory=4
type AuthenticateRequest struct {
	Mechanism Mechanism
	Message   string
}

// AuthenticateResponse carries the broker's SASL message.
//
//wire:since 1 SessionMillis
type AuthenticateResponse struct {
	Message       string
	SessionMillis int64 // until the broker closes the connection, unless it logs in again; 0: no end
}

// A User is a principal known to the cluster.
type User struct {
	Name        string
	Tenant      string // empty: that of the listener
	Superuser   bool   // bypasses ACLs
	HasPassword bool   // only in listings
	Roles       string // separated by commas; only in listings and for client.CreateUser
}

// A UserAction says what an AlterUserRequest does.
type UserAction uint8

// The actions on a user.
const (
	UserCreate UserAction = iota
	UserSetPassword
	UserAlter // sets Tenant and Superuser
	UserDelete
	UserAlterRoles // applies only Grant and Revoke
)

// AlterUserRequest changes one user.
//
//wire:api 56 versions=0-1
//wire:since 1 Grant Revoke
type AlterUserRequest struct {
	Request   UUID // a repeat with the same id is answered like the first
	Action    UserAction
	User      User
	Verifiers []Verifier // empty: the user logs in by certificate only

	// Roles to add and to remove, without RolePrefix.
	Grant, Revoke []string
}

// AlterUserResponse confirms the change.
type AlterUserResponse struct{}

// ListUsersRequest asks for all users.
//
//wire:api 57 versions=0-1 memory=4
type ListUsersRequest struct{}

// ListUsersResponse lists the users by name.
//
//wire:since 1 Users[].Roles
type ListUsersResponse struct {
	Users []User
}

// AlterACLsRequest adds and removes ACLs. Adding one that exists, or removing
// one that does not, is not an error.
//
//wire:api 58
type AlterACLsRequest struct {
	Add    []ACL
	Remove []ACL
}

// AlterACLsResponse confirms the change.
type AlterACLsResponse struct{}

// ListACLsRequest asks for all ACLs.
//
//wire:api 59 memory=4
type ListACLsRequest struct{}

// ListACLsResponse lists the ACLs by principal.
type ListACLsResponse struct {
	ACLs []ACL
}

// CheckACLRequest asks how an operation would be decided.
//
//wire:api 60 memory=4
type CheckACLRequest struct {
	Principal string // a user or a role; empty: the caller, with the roles of its token
	Host      string // an IP address; empty: rules for specific hosts do not apply
	Type      ResourceType
	Name      string
	Op        Op
}

// CheckACLResponse is the decision.
type CheckACLResponse struct {
	Allowed  bool
	Reason   string // the deciding rule, or why none is needed
	Enforced bool   // the responding broker requires logins
}

// A QuotaScope says what a quota applies to.
type QuotaScope string

// The quota scopes.
const (
	QuotaTenant QuotaScope = "tenant"
	QuotaUser   QuotaScope = "user"
	QuotaTopic  QuotaScope = "topic"
)

// KeepQuota leaves one limit as it is in a SetQuotaRequest.
const KeepQuota = -1

// RemoveQuota removes Quota.StoredBytes in a SetQuotaRequest.
const RemoveQuota = -2

// A Quota limits a tenant, a user or a topic. Zero fields are not set.
type Quota struct {
	Scope       QuotaScope
	Name        string
	Bytes       int64 // produced and fetched per second and broker
	Requests    int64 // per second and broker
	Connections int64 // per broker; not for topics
	Partitions  int64 // in the cluster

	// StoredBytes limits all replicas of a tenant's topics together. Unlike
	// the others, a change leaves it as it is if it is 0, so that older programs do not erase it.
	StoredBytes int64
}

// SetQuotaRequest changes a quota.
//
//wire:api 61 versions=0-1 memory=4
//wire:since 1 Quota.StoredBytes
type SetQuotaRequest struct {
	Request UUID
	Quota   Quota
}

// SetQuotaResponse confirms the change.
type SetQuotaResponse struct{}

// ListQuotasRequest asks for all quotas set at run time.
//
//wire:api 62 versions=0-2 memory=4
type ListQuotasRequest struct{}

// ListQuotasResponse lists the quotas by scope and name.
//
//wire:since 1 Clients
//wire:since 2 Quotas[].StoredBytes
type ListQuotasResponse struct {
	Quotas  []Quota
	Clients []ClientQuota // since version 1
}

// ReadAuditRequest asks for a page of the audit trail. On the peer listener it
// instead makes the broker commit the records that it is aggregating.
//
//wire:api 63 memory=4
type ReadAuditRequest struct {
	From  Offset // the previous response's Next; -1 at first, which waits for recent records
	Since int64  // with From -1: records older than this Unix millisecond may be skipped
}

// ReadAuditResponse is a page of the audit trail.
//
//wire:clone Lines
type ReadAuditResponse struct {
	Lines   []byte // sealed AuditRecords, each ended by a newline
	Next    Offset
	End     Offset
	Enabled bool // the responding broker writes audit records
}

// An EventCursor is the last event seen of one broker.
type EventCursor struct {
	Node NodeID
	Seq  uint64
}

// EventsRequest asks for the events of all live brokers after the given
// cursors. On the peer listener it asks for that broker's alone.
//
//wire:api 64 memory=4
type EventsRequest struct {
	After []EventCursor
}

// EventsResponse has an entry for each broker asked.
type EventsResponse struct {
	Nodes []NodeEvents
}

// NodeEvents are consecutive events of one broker.
//
//wire:clone Lines
type NodeEvents struct {
	Node  NodeID
	Code  Code   // why the broker did not respond
	Lost  uint64 // events missed before Lines
	Lines []byte // JSON, each ended by a newline
}
