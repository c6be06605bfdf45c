# Declares the checkout of samples/shop. Its outbox is made up: it has a row for each order in the sample's logs.
applications:
  - producer: checkout
    sent: {file: outbox.csv, time: created_at}
    outputs: [orders]
    by: {input: order_id, output: key}
    max_delay: 0  # the shop has stopped
