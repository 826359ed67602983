package protocol

// SASLHandshake selects a mechanism. After version 0 the tokens travel as bare
// frames.
type (
	SASLHandshakeRequest struct {
		Mechanism string
	}
	SASLHandshakeResponse struct {
		Code       Code
		Mechanisms []string
	}
)

// SASLAuthenticate carries one token each way.
type (
	SASLAuthenticateRequest struct {
		Token []byte
	}
	SASLAuthenticateResponse struct {
		Code          Code
		Message       string `null:"zero"`
		Token         []byte
		SessionMillis int64 `v:"1+"`
	}
)

// The values in ACLs and filters.
const (
	MatchAny        = 1 // in every numeric field of a filter
	PatternMatch    = 2 // selects the rules that apply to a name
	PatternLiteral  = 3
	PatternPrefixed = 4
	PermissionDeny  = 2
	PermissionAllow = 3

	UserPrefix  = "User:"
	ClusterName = "kafka-cluster"
)

// An ACL is an access rule.
type ACL struct {
	ResourceType int8
	Name         string
	PatternType  int8
	Principal    string
	Host         string
	Operation    int8
	Permission   int8
}

// An ACLFilter selects rules, and is the whole DescribeACLs request. A null
// string matches everything; an empty one does not.
type ACLFilter struct {
	ResourceType int8
	Name         *string
	PatternType  int8
	Principal    *string
	Host         *string
	Operation    int8
	Permission   int8
}

// CreateACLsRequest adds rules.
type CreateACLsRequest struct{ ACLs []ACL }

// DeleteACLsRequest removes the rules that match any filter.
type DeleteACLsRequest struct{ Filters []ACLFilter }

// DescribeACLs returns rules grouped by resource.
type (
	DescribeACLsResponse struct {
		ThrottleMillis int32
		Code           Code
		Message        string `null:"zero"`
		Resources      []ACLResource
	}
	ACLResource struct {
		ResourceType int8
		Name         string
		PatternType  int8
		Entries      []ACLEntry
	}
	ACLEntry struct {
		Principal  string
		Host       string
		Operation  int8
		Permission int8
	}
)

// CreateACLs returns one result per rule.
type (
	CreateACLsResponse struct {
		ThrottleMillis int32
		Results        []ACLResult
	}
	ACLResult struct {
		Code    Code
		Message string `null:"zero"`
	}
)

// DeleteACLs returns the rules that each filter removed.
type (
	DeleteACLsResponse struct {
		ThrottleMillis int32
		Results        []DeletedACLs
	}
	DeletedACLs struct {
		Code    Code
		Message string `null:"zero"`
		ACLs    []DeletedACL
	}
	DeletedACL struct {
		Code         Code
		Message      string `null:"zero"`
		ResourceType int8
		Name         string
		PatternType  int8
		Principal    string
		Host         string
		Operation    int8
		Permission   int8
	}
)
