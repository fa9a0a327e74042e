name: Multiple instances without prior knowledge # each page may find more pages for the next round
steps:
  - repeat: { until: "output.crawl.all(page, size(page.links) == 0)", max: 20 }
    steps:
      - id: crawl
        foreach: { items: "repeat.index == 0 ? ['/'] : repeat.previous.crawl.map(page, page.links).flatten()" }
        action: work
        with: { page: "${{ item }}" }
  - { id: report, action: work }
