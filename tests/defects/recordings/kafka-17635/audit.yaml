applications:
  - group: billing
    outputs: invoices
    outputs_per_input: 1
    by: key
    max_delay: 1s
