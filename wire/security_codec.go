package wire

import "slices"

// Byte slices in these messages are copied, so they outlive the frame.

func (*AuthenticateRequest) API() API { return APIAuthenticate }

func (m *AuthenticateRequest) AppendTo(dst []byte, _ Version) []byte {
	dst = AppendString(dst, string(m.Mechanism))
	return AppendString(dst, m.Message)
}

func (m *AuthenticateRequest) Decode(r *Reader, _ Version) {
	m.Mechanism = Mechanism(r.String())
	m.Message = r.String()
}

func (*AuthenticateResponse) API() API { return APIAuthenticate }
func (m *AuthenticateResponse) AppendTo(dst []byte, _ Version) []byte {
	return AppendString(dst, m.Message)
}
func (m *AuthenticateResponse) Decode(r *Reader, _ Version) { m.Message = r.String() }

func (*User) least() int { return 4 }

func (m *User) append(dst []byte) []byte {
	dst = AppendString(dst, m.Name)
	dst = AppendString(dst, m.Tenant)
	dst = AppendBool(dst, m.Superuser)
	return AppendBool(dst, m.HasPassword)
}

func (m *User) decode(r *Reader) {
	m.Name = r.String()
	m.Tenant = r.String()
	m.Superuser = r.Bool()
	m.HasPassword = r.Bool()
}

func (*AlterUserRequest) API() API { return APIAlterUser }

func (m *AlterUserRequest) AppendTo(dst []byte, _ Version) []byte {
	dst = append(dst, m.Request[:]...)
	dst = Append8(dst, m.Action)
	dst = m.User.append(dst)
	return appendSlice(dst, m.Verifiers)
}

func (m *AlterUserRequest) Decode(r *Reader, _ Version) {
	m.Request = r.UUID()
	m.Action = UserAction(r.U8())
	m.User.decode(r)
	m.Verifiers = readSlice(r, m.Verifiers)
}

func (*AlterUserResponse) API() API                                { return APIAlterUser }
func (m *AlterUserResponse) AppendTo(dst []byte, _ Version) []byte { return dst }
func (m *AlterUserResponse) Decode(r *Reader, _ Version)           {}

func (*ListUsersRequest) API() API                                { return APIListUsers }
func (m *ListUsersRequest) AppendTo(dst []byte, _ Version) []byte { return dst }
func (m *ListUsersRequest) Decode(r *Reader, _ Version)           {}

func (*ListUsersResponse) API() API                                { return APIListUsers }
func (m *ListUsersResponse) AppendTo(dst []byte, _ Version) []byte { return appendSlice(dst, m.Users) }
func (m *ListUsersResponse) Decode(r *Reader, _ Version)           { m.Users = readSlice(r, m.Users) }

func (*AlterACLsRequest) API() API { return APIAlterACLs }

func (m *AlterACLsRequest) AppendTo(dst []byte, _ Version) []byte {
	dst = appendSlice(dst, m.Add)
	return appendSlice(dst, m.Remove)
}

func (m *AlterACLsRequest) Decode(r *Reader, _ Version) {
	m.Add = readSlice(r, m.Add)
	m.Remove = readSlice(r, m.Remove)
}

func (*AlterACLsResponse) API() API                                { return APIAlterACLs }
func (m *AlterACLsResponse) AppendTo(dst []byte, _ Version) []byte { return dst }
func (m *AlterACLsResponse) Decode(r *Reader, _ Version)           {}

func (*ListACLsRequest) API() API                                { return APIListACLs }
func (m *ListACLsRequest) AppendTo(dst []byte, _ Version) []byte { return dst }
func (m *ListACLsRequest) Decode(r *Reader, _ Version)           {}

func (*ListACLsResponse) API() API                                { return APIListACLs }
func (m *ListACLsResponse) AppendTo(dst []byte, _ Version) []byte { return appendSlice(dst, m.ACLs) }
func (m *ListACLsResponse) Decode(r *Reader, _ Version)           { m.ACLs = readSlice(r, m.ACLs) }

func (*CheckACLRequest) API() API { return APICheckACL }

func (m *CheckACLRequest) AppendTo(dst []byte, _ Version) []byte {
	dst = AppendString(dst, m.Principal)
	dst = AppendString(dst, m.Host)
	dst = Append8(dst, m.Type)
	dst = AppendString(dst, m.Name)
	return Append8(dst, m.Op)
}

func (m *CheckACLRequest) Decode(r *Reader, _ Version) {
	m.Principal = r.String()
	m.Host = r.String()
	m.Type = ResourceType(r.U8())
	m.Name = r.String()
	m.Op = Op(r.U8())
}

func (*CheckACLResponse) API() API { return APICheckACL }

func (m *CheckACLResponse) AppendTo(dst []byte, _ Version) []byte {
	dst = AppendBool(dst, m.Allowed)
	dst = AppendString(dst, m.Reason)
	return AppendBool(dst, m.Enforced)
}

func (m *CheckACLResponse) Decode(r *Reader, _ Version) {
	m.Allowed = r.Bool()
	m.Reason = r.String()
	m.Enforced = r.Bool()
}

func (*Quota) least() int { return 34 }

func (m *Quota) append(dst []byte) []byte {
	dst = AppendString(dst, string(m.Scope))
	dst = AppendString(dst, m.Name)
	dst = Append64(dst, m.Bytes)
	dst = Append64(dst, m.Requests)
	dst = Append64(dst, m.Connections)
	return Append64(dst, m.Partitions)
}

func (m *Quota) decode(r *Reader) {
	m.Scope = QuotaScope(r.String())
	m.Name = r.String()
	m.Bytes = r.I64()
	m.Requests = r.I64()
	m.Connections = r.I64()
	m.Partitions = r.I64()
}

func (*SetQuotaRequest) API() API { return APISetQuota }

func (m *SetQuotaRequest) AppendTo(dst []byte, _ Version) []byte {
	dst = append(dst, m.Request[:]...)
	return m.Quota.append(dst)
}

func (m *SetQuotaRequest) Decode(r *Reader, _ Version) {
	m.Request = r.UUID()
	m.Quota.decode(r)
}

func (*SetQuotaResponse) API() API                                { return APISetQuota }
func (m *SetQuotaResponse) AppendTo(dst []byte, _ Version) []byte { return dst }
func (m *SetQuotaResponse) Decode(r *Reader, _ Version)           {}

func (*ListQuotasRequest) API() API                                { return APIListQuotas }
func (m *ListQuotasRequest) AppendTo(dst []byte, _ Version) []byte { return dst }
func (m *ListQuotasRequest) Decode(r *Reader, _ Version)           {}

func (*ListQuotasResponse) API() API { return APIListQuotas }
func (m *ListQuotasResponse) AppendTo(dst []byte, v Version) []byte {
	dst = appendSlice(dst, m.Quotas)
	if v > 0 {
		dst = appendSlice(dst, m.Clients)
	}
	return dst
}
func (m *ListQuotasResponse) Decode(r *Reader, v Version) {
	m.Quotas = readSlice(r, m.Quotas)
	if m.Clients = nil; v > 0 {
		m.Clients = readSlice(r, m.Clients)
	}
}

func (*ReadAuditRequest) API() API { return APIReadAudit }

func (m *ReadAuditRequest) AppendTo(dst []byte, _ Version) []byte {
	dst = Append64(dst, m.From)
	return Append64(dst, m.Since)
}

func (m *ReadAuditRequest) Decode(r *Reader, _ Version) {
	m.From = Offset(r.I64())
	m.Since = r.I64()
}

func (*ReadAuditResponse) API() API { return APIReadAudit }

func (m *ReadAuditResponse) AppendTo(dst []byte, _ Version) []byte {
	dst = AppendBytes(dst, m.Lines)
	dst = Append64(dst, m.Next)
	dst = Append64(dst, m.End)
	return AppendBool(dst, m.Enabled)
}

func (m *ReadAuditResponse) Decode(r *Reader, _ Version) {
	m.Lines = slices.Clone(r.Bytes())
	m.Next = Offset(r.I64())
	m.End = Offset(r.I64())
	m.Enabled = r.Bool()
}

func (*EventCursor) least() int { return 12 }

func (m *EventCursor) append(dst []byte) []byte {
	dst = Append32(dst, m.Node)
	return Append64(dst, m.Seq)
}

func (m *EventCursor) decode(r *Reader) {
	m.Node = NodeID(r.I32())
	m.Seq = r.U64()
}

func (*EventsRequest) API() API                                { return APIEvents }
func (m *EventsRequest) AppendTo(dst []byte, _ Version) []byte { return appendSlice(dst, m.After) }
func (m *EventsRequest) Decode(r *Reader, _ Version)           { m.After = readSlice(r, m.After) }

func (*EventsResponse) API() API                                { return APIEvents }
func (m *EventsResponse) AppendTo(dst []byte, _ Version) []byte { return appendSlice(dst, m.Nodes) }
func (m *EventsResponse) Decode(r *Reader, _ Version)           { m.Nodes = readSlice(r, m.Nodes) }

func (*NodeEvents) least() int { return 15 }

func (m *NodeEvents) append(dst []byte) []byte {
	dst = Append32(dst, m.Node)
	dst = Append16(dst, m.Code)
	dst = Append64(dst, m.Lost)
	return AppendBytes(dst, m.Lines)
}

func (m *NodeEvents) decode(r *Reader) {
	m.Node = NodeID(r.I32())
	m.Code = Code(r.U16())
	m.Lost = r.U64()
	m.Lines = slices.Clone(r.Bytes())
}

func (*ACL) least() int { return 7 }

func (m *ACL) append(dst []byte) []byte {
	dst = AppendString(dst, m.Principal)
	dst = AppendString(dst, m.Host)
	dst = Append8(dst, m.Type)
	dst = AppendString(dst, m.Name)
	dst = AppendBool(dst, m.Prefixed)
	dst = Append8(dst, m.Op)
	return AppendBool(dst, m.Deny)
}

func (m *ACL) decode(r *Reader) {
	m.Principal = r.String()
	m.Host = r.String()
	m.Type = ResourceType(r.U8())
	m.Name = r.String()
	m.Prefixed = r.Bool()
	m.Op = Op(r.U8())
	m.Deny = r.Bool()
}

func (*Verifier) least() int { return 8 }

func (m *Verifier) append(dst []byte) []byte {
	dst = AppendString(dst, string(m.Mechanism))
	dst = Append32(dst, m.Iterations)
	dst = AppendBytes(dst, m.Salt)
	dst = AppendBytes(dst, m.StoredKey)
	return AppendBytes(dst, m.ServerKey)
}

func (m *Verifier) decode(r *Reader) {
	m.Mechanism = Mechanism(r.String())
	m.Iterations = r.U32()
	m.Salt = slices.Clone(r.Bytes())
	m.StoredKey = slices.Clone(r.Bytes())
	m.ServerKey = slices.Clone(r.Bytes())
}
