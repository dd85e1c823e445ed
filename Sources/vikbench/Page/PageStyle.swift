/// The style sheet of ``ReportPage``, covering all screen widths, dark mode and print.
enum PageStyle {
    static let text: Markup = """

        :root {
          --paper: #fbfbfa; --panel: #fff; --ink: #1b1d20; --soft: #62676e; --line: #e4e4e0; --wrong: #b3261e;
          --c0: #2460c8; --c1: #c4560a; --c2: #0c8a68; --c3: #8a45c0; --c4: #a8324a; --c5: #76700c;
          --queue: #c9d3e0; --log: #35608f; --replicate: #6d97bf; --apply: #a5bdd4; --answer: #dfe3e8;
        }
        @media (prefers-color-scheme: dark) {
          :root {
            --paper: #141517; --panel: #1c1e21; --ink: #e8e8e6; --soft: #9aa0a8; --line: #33363b; --wrong: #ff8a80;
            --c0: #7eaaf5; --c1: #f0985c; --c2: #4fc4a2; --c3: #c49cf0; --c4: #f08a9c; --c5: #cfc75a;
            --queue: #4a5665; --log: #7fb0e0; --replicate: #5280ad; --apply: #3a5c80; --answer: #33383f;
          }
        }
        * { box-sizing: border-box; margin: 0; }
        body {
          font: 15px/1.5 system-ui, sans-serif; font-variant-numeric: tabular-nums; -webkit-print-color-adjust: exact;
          print-color-adjust: exact; color: var(--ink); background: var(--paper); max-width: 62rem; margin: auto;
          padding: 2rem 1rem;
        }
        header { margin-bottom: 1.5rem; }
        header ul { list-style: none; padding: 0; color: var(--soft); }
        .brand { color: var(--soft); }
        h1 { font-size: 1.9rem; line-height: 1.2; margin: .2rem 0 .5rem; }
        h2 { font-size: 1rem; margin-bottom: .7rem; }
        .wrong { color: var(--wrong); font-weight: 600; }
        main { display: grid; grid-template-columns: repeat(auto-fit, minmax(min(100%, 26rem), 1fr)); gap: 1rem; }
        section { background: var(--panel); border: 1px solid var(--line); border-radius: 8px; padding: 1rem 1.2rem; }
        section.stretched:last-child:nth-child(odd) { grid-column: 1 / -1; }
        section.wide { margin-top: 1rem; }
        i { display: inline-block; width: .8em; height: .8em; border-radius: 2px; margin-right: .45em; }
        dt, small, .note, .label span { color: var(--soft); }
        .key { display: flex; gap: 2rem; margin-bottom: .6rem; }
        .key dt { font-size: .85rem; }
        .key dd { font-size: 1.35rem; font-weight: 600; line-height: 1.2; }
        svg { display: block; width: 100%; height: auto; }
        svg text { font-size: 12px; fill: var(--soft); }
        .end { text-anchor: end; }
        .middle { text-anchor: middle; }
        .grid { stroke: var(--line); }
        .trouble { fill: var(--wrong); background: var(--wrong); opacity: .18; }
        .base { stroke: var(--soft); }
        .median { stroke: var(--ink); stroke-width: 1.5; }
        circle { fill: var(--log); }
        polyline { fill: none; stroke-linejoin: round; }
        .curve { stroke-width: 2; }
        .other { stroke-width: 1; opacity: .35; }
        polyline.c0 { stroke: var(--c0); } i.c0 { background: var(--c0); }
        polyline.c1 { stroke: var(--c1); } i.c1 { background: var(--c1); }
        polyline.c2 { stroke: var(--c2); } i.c2 { background: var(--c2); }
        polyline.c3 { stroke: var(--c3); } i.c3 { background: var(--c3); }
        polyline.c4 { stroke: var(--c4); } i.c4 { background: var(--c4); }
        polyline.c5 { stroke: var(--c5); } i.c5 { background: var(--c5); }
        .legend, .stages { list-style: none; padding: 0; font-size: .87rem; }
        .legend { display: flex; flex-wrap: wrap; gap: .2rem 1.2rem; margin-top: .5rem; }
        .stages { color: var(--soft); margin-top: .9rem; }
        .stages b { color: var(--ink); font-weight: 600; }
        .label { font-size: .87rem; }
        .bar { display: flex; gap: 2px; height: 1.7rem; margin: .1rem 0 .7rem; border-radius: 4px; overflow: hidden; }
        .bar span {
          display: flex; align-items: center; justify-content: center; font-size: .8rem; min-width: 0;
          overflow: hidden; white-space: nowrap;
        }
        .queue { background: var(--queue); }
        .log { background: var(--log); }
        .replicate { background: var(--replicate); }
        .apply { background: var(--apply); }
        .answer { background: var(--answer); }
        .bar .log, .bar .replicate { color: var(--panel); }
        .scroll { overflow-x: auto; }
        table { border-collapse: collapse; width: 100%; }
        th, td { text-align: right; padding: .28rem 0 .28rem 1rem; border-top: 1px solid var(--line); }
        thead > tr > * { border-top: 0; }
        th { font-weight: 600; vertical-align: top; }
        th[scope=row] { text-align: left; font-weight: 400; padding-left: 0; white-space: pre-wrap; }
        th[scope=rowgroup] { text-align: left; padding-left: 0; }
        small { display: block; font-size: .8rem; }
        .single small { display: inline-block; min-width: 9.5rem; }
        .compared tbody:not(:first-child) tr:first-child > * { padding-top: 1.2rem; border-top: 0; }
        .clear td { font-weight: 600; }
        .note { margin-top: .7rem; font-size: .87rem; }
        .setting { display: grid; grid-template-columns: repeat(auto-fit, minmax(min(100%, 20rem), 1fr)); gap: .4rem 2rem; }
        .setting dt { font-size: .85rem; }
        pre { margin-top: 1rem; white-space: pre-wrap; overflow-wrap: anywhere; font-size: .85rem; color: var(--soft); }
        @media print {
          :root { --paper: #fff; font-size: 11px; }
          body { font-size: 11px; max-width: none; padding: 0; }
          section:not(.wide), tbody, tr { break-inside: avoid; }
          h2 { break-after: avoid; }
        }
        footer { color: var(--soft); font-size: .85rem; margin-top: 1rem; }

        """
}
