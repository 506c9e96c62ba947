{%- macro address(party) -%}
      <cac:PostalAddress>
        {%- if !party.street.is_empty() %}
        <cbc:StreetName>{{ party.street }}</cbc:StreetName>
        {%- endif %}
        {%- if !party.city.is_empty() %}
        <cbc:CityName>{{ party.city }}</cbc:CityName>
        {%- endif %}
        {%- if !party.postcode.is_empty() %}
        <cbc:PostalZone>{{ party.postcode }}</cbc:PostalZone>
        {%- endif %}
        <cac:Country><cbc:IdentificationCode>{{ party.country }}</cbc:IdentificationCode></cac:Country>
      </cac:PostalAddress>
      {%- if !party.vat_id.is_empty() %}
      <cac:PartyTaxScheme>
        <cbc:CompanyID>{{ party.vat_id }}</cbc:CompanyID>
        <cac:TaxScheme><cbc:ID>VAT</cbc:ID></cac:TaxScheme>
      </cac:PartyTaxScheme>
      {%- endif %}
{%- endmacro -%}
<?xml version="1.0" encoding="UTF-8"?>
<Invoice xmlns="urn:oasis:names:specification:ubl:schema:xsd:Invoice-2"
         xmlns:cac="urn:oasis:names:specification:ubl:schema:xsd:CommonAggregateComponents-2"
         xmlns:cbc="urn:oasis:names:specification:ubl:schema:xsd:CommonBasicComponents-2">
  <cbc:CustomizationID>urn:cen.eu:en16931:2017</cbc:CustomizationID>
  <cbc:ID>{{ it.number }}</cbc:ID>
  <cbc:IssueDate>{{ it.issued }}</cbc:IssueDate>
  <cbc:DueDate>{{ it.due }}</cbc:DueDate>
  <cbc:InvoiceTypeCode>380</cbc:InvoiceTypeCode>
  <cbc:DocumentCurrencyCode>{{ it.currency }}</cbc:DocumentCurrencyCode>
  <cac:InvoicePeriod>
    <cbc:StartDate>{{ it.from }}</cbc:StartDate>
    <cbc:EndDate>{{ it.until }}</cbc:EndDate>
  </cac:InvoicePeriod>
  {%- for statement in it.statements %}
  <cac:AdditionalDocumentReference><cbc:ID>{{ statement }}</cbc:ID></cac:AdditionalDocumentReference>
  {%- endfor %}
  <cac:AccountingSupplierParty>
    <cac:Party>
      <cac:PartyIdentification><cbc:ID>{{ it.operator_id }}</cbc:ID></cac:PartyIdentification>
      {% call address(it.seller) %}{% endcall %}
      {%- if !it.seller.tax_number.is_empty() %}
      <cac:PartyTaxScheme>
        <cbc:CompanyID>{{ it.seller.tax_number }}</cbc:CompanyID>
        <cac:TaxScheme><cbc:ID>FC</cbc:ID></cac:TaxScheme>
      </cac:PartyTaxScheme>
      {%- endif %}
      <cac:PartyLegalEntity>
        <cbc:RegistrationName>{{ it.seller.name }}</cbc:RegistrationName>
        {%- if !it.seller.registration.is_empty() %}
        <cbc:CompanyID>{{ it.seller.registration }}</cbc:CompanyID>
        {%- endif %}
      </cac:PartyLegalEntity>
      {%- if !it.seller.email.is_empty() %}
      <cac:Contact><cbc:ElectronicMail>{{ it.seller.email }}</cbc:ElectronicMail></cac:Contact>
      {%- endif %}
    </cac:Party>
  </cac:AccountingSupplierParty>
  <cac:AccountingCustomerParty>
    <cac:Party>
      <cac:PartyIdentification><cbc:ID>{{ it.tenant_id }}</cbc:ID></cac:PartyIdentification>
      {% call address(it.buyer) %}{% endcall %}
      <cac:PartyLegalEntity><cbc:RegistrationName>{{ it.buyer.name }}</cbc:RegistrationName></cac:PartyLegalEntity>
    </cac:Party>
  </cac:AccountingCustomerParty>
  {%- if !it.seller.iban.is_empty() %}
  <cac:PaymentMeans>
    <cbc:PaymentMeansCode>30</cbc:PaymentMeansCode>
    <cbc:PaymentID>{{ it.number }}</cbc:PaymentID>
    <cac:PayeeFinancialAccount><cbc:ID>{{ it.seller.iban }}</cbc:ID></cac:PayeeFinancialAccount>
  </cac:PaymentMeans>
  {%- endif %}
  <cac:TaxTotal>
    <cbc:TaxAmount currencyID="{{ it.currency }}">{{ it.money(it.vat_micros) }}</cbc:TaxAmount>
    <cac:TaxSubtotal>
      <cbc:TaxableAmount currencyID="{{ it.currency }}">{{ it.money(it.net_micros) }}</cbc:TaxableAmount>
      <cbc:TaxAmount currencyID="{{ it.currency }}">{{ it.money(it.vat_micros) }}</cbc:TaxAmount>
      <cac:TaxCategory>
        <cbc:ID>{{ it.vat.category }}</cbc:ID>
        <cbc:Percent>{{ it.vat.rate }}</cbc:Percent>
        {%- if !it.vat.exemption.is_empty() %}
        <cbc:TaxExemptionReason>{{ it.vat.exemption }}</cbc:TaxExemptionReason>
        {%- endif %}
        <cac:TaxScheme><cbc:ID>VAT</cbc:ID></cac:TaxScheme>
      </cac:TaxCategory>
    </cac:TaxSubtotal>
  </cac:TaxTotal>
  <cac:LegalMonetaryTotal>
    <cbc:LineExtensionAmount currencyID="{{ it.currency }}">{{ it.money(it.net_micros) }}</cbc:LineExtensionAmount>
    <cbc:TaxExclusiveAmount currencyID="{{ it.currency }}">{{ it.money(it.net_micros) }}</cbc:TaxExclusiveAmount>
    <cbc:TaxInclusiveAmount currencyID="{{ it.currency }}">{{ it.money(it.total_micros) }}</cbc:TaxInclusiveAmount>
    <cbc:PayableAmount currencyID="{{ it.currency }}">{{ it.money(it.total_micros) }}</cbc:PayableAmount>
  </cac:LegalMonetaryTotal>
  {%- for line in it.lines %}
  <cac:InvoiceLine>
    <cbc:ID>{{ loop.index }}</cbc:ID>
    <cbc:InvoicedQuantity unitCode="C62">1</cbc:InvoicedQuantity>
    <cbc:LineExtensionAmount currencyID="{{ it.currency }}">{{ it.money(line.amount_micros) }}</cbc:LineExtensionAmount>
    <cac:Item>
      <cbc:Description>{{ line.hours() }} hours, metered at {{ it.money(line.exact_micros) }}</cbc:Description>
      <cbc:Name>Hosting of {{ line.app }}: {{ line.item }}</cbc:Name>
      <cac:ClassifiedTaxCategory>
        <cbc:ID>{{ it.vat.category }}</cbc:ID>
        <cbc:Percent>{{ it.vat.rate }}</cbc:Percent>
        <cac:TaxScheme><cbc:ID>VAT</cbc:ID></cac:TaxScheme>
      </cac:ClassifiedTaxCategory>
    </cac:Item>
    <cac:Price>
      <cbc:PriceAmount currencyID="{{ it.currency }}">{{ it.money(line.amount_micros) }}</cbc:PriceAmount>
    </cac:Price>
  </cac:InvoiceLine>
  {%- endfor %}
</Invoice>
