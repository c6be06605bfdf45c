# Findings that somebody has reviewed and accepts until a date. The first matching entry suppresses a finding: it is
# still shown, but the gate does not count it. An expired entry suppresses nothing, and an unused one is reported.
# All keys are required. The scope needs at least one of class, topic, partition, transactional_id, group_id,
# producer_id and finding_id (at least 12 characters). topic, transactional_id and group_id are shell patterns.
#
#   - code: zombie_write
#     scope: {class: after_fence, topic: "audit-*"}
#     reason: known since the upgrade, consumers deduplicate (TICKET-812)
#     owner: payments
#     expires: 2027-01-31            # the last day on which it applies, in UTC
suppressions: []
