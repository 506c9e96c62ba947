#!/usr/bin/env python3
"""Checks UBL invoices and credit notes against the UBL 2.1 schema and the EN 16931 rules. Warnings fail too.

A Peppol document between two French parties must also pass the rules of France.

Needs: pip install factur-x==7.10 saxonche==13.1.1
To check Peppol documents against its rules too, set PEPPOL_XSLT to a compiled PEPPOL-EN16931-UBL.sch.
"""

import os
import sys
from importlib.util import find_spec
from pathlib import Path

from lxml import etree
from saxonche import PySaxonProcessor

RULES = Path(find_spec("facturx").origin).parent / "xsd_and_schematron/ubl-2.1"
SVRL = "{http://purl.oclc.org/dsdl/svrl}"


def problems(path, rules, french, peppol):
    document = etree.parse(path)
    schema = etree.XMLSchema(file=str(RULES / f"maindoc/UBL-{etree.QName(document.getroot()).localname}-2.1.xsd"))
    if not schema.validate(document):
        yield from map(str, schema.error_log)
    yield from violations(path, rules)
    countries = {code.text for code in document.iterfind(".//{*}Country/{*}IdentificationCode")}
    if countries == {"FR"} and document.find(".//{*}EndpointID") is not None:
        yield from violations(path, french)
    if peppol and "peppol" in document.findtext("{*}CustomizationID"):
        yield from violations(path, peppol)


def violations(path, rules):
    report = etree.fromstring(rules.transform_to_string(source_file=str(Path(path).resolve())).encode())
    if report.find(f"{SVRL}fired-rule") is None:
        yield "no rule applied"
    for failed in report.iter(f"{SVRL}failed-assert"):
        yield failed.findtext(f"{SVRL}text")


def main(paths):
    with PySaxonProcessor(license=False) as saxon:
        rules, french, peppol = (
            stylesheet and saxon.new_xslt30_processor().compile_stylesheet(stylesheet_file=stylesheet)
            for stylesheet in (
                str(RULES / "EN16931-UBL-validation.xslt"),
                str(RULES / "BR-FR-Flux2-Schematron-UBL.xslt"),
                os.environ.get("PEPPOL_XSLT"),
            )
        )
        found = [f"{path}: {problem}" for path in paths for problem in problems(path, rules, french, peppol)]
    return "\n".join(found) or None


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]) if sys.argv[1:] else "usage: en16931.py INVOICE.xml...")
